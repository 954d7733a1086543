# Build and test the allocator with:
#   cmake -B build && cmake --build build && ctest --test-dir build
cmake_minimum_required(VERSION 4.4)
project(allocator CXX)
find_package(assent REQUIRED)

add_executable(allocator main.cc)
target_link_libraries(allocator assent::assent)

find_package(GTest)
if(GTest_FOUND)
  enable_testing()
  add_executable(pool_test pool_test.cc)
  target_link_libraries(pool_test assent::assent GTest::gtest_main)
  add_test(NAME pool_test COMMAND pool_test)
endif()
