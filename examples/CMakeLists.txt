# Build the examples that use libassent with:
#   cmake -B build && cmake --build build
cmake_minimum_required(VERSION 4.4)
project(assent_examples C CXX)
find_package(assent REQUIRED)
enable_testing()

add_subdirectory(allocator)

add_executable(accounts accounts.cc)
target_link_libraries(accounts assent::assent)

add_executable(jobqueue jobqueue.cc)
target_link_libraries(jobqueue assent::assent)

add_executable(notes notes.c)
target_link_libraries(notes assent::assent)

find_package(SQLite3)
if(SQLite3_FOUND)
  add_executable(sqlite sqlite.c)
  target_link_libraries(sqlite assent::sqlite)

  add_executable(jobs storage/jobs.cc)
  target_link_libraries(jobs assent::sqlite)
endif()
