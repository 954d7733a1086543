cmake_minimum_required(VERSION 4.4)
project(rooms CXX)
find_package(assent REQUIRED)
find_package(GTest REQUIRED)

add_executable(rooms main.cc)
target_link_libraries(rooms assent::assent)

add_executable(rooms_test rooms_test.cc)
target_link_libraries(rooms_test assent::assent GTest::gtest_main)
