# An in-memory file system for tests and the simulator. A simulated crash loses unsynced data.
check_LIBRARIES += tests/support/libmemory_env.a
tests_support_libmemory_env_a_SOURCES = tests/support/memory_env.cc tests/support/memory_env.h

EXTRA_DIST += tests/support/application_runs.h tests/support/enrollment.h
