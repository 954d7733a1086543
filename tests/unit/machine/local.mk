# Tests of the C++ interface for state machines and of its test kit, and the allocator's own test.
check_PROGRAMS += tests/unit/machine/test_machine_cpp
nodist_tests_unit_machine_test_machine_cpp_SOURCES = tests/unit/machine/test_machine_cpp.parts.cc
EXTRA_tests_unit_machine_test_machine_cpp_SOURCES = tests/unit/machine/test_machine_kit.cc \
	tests/unit/machine/test_machine_methods.cc tests/unit/machine/test_machine_upgrades.cc \
	tests/unit/machine/test_machine_mistakes.cc \
	tests/unit/machine/test_machine_calls.cc \
	examples/allocator/pool_test.cc
tests_unit_machine_test_machine_cpp_LDADD = src/client/libassent/libassent.la $(GTEST_LIBS)

# The encoding has its own program, which is small enough to be built with the sanitizers too.
check_PROGRAMS += tests/unit/machine/test_machine_encoding
tests_unit_machine_test_machine_encoding_SOURCES = tests/unit/machine/test_machine_encoding.cc
tests_unit_machine_test_machine_encoding_LDADD = src/client/libassent/libassent.la $(GTEST_LIBS)

check_PROGRAMS += tests/unit/machine/test_forked_job
tests_unit_machine_test_forked_job_SOURCES = tests/unit/machine/test_forked_job.cc \
	src/machine/runtime/forked_job.cc
tests_unit_machine_test_forked_job_LDADD = $(PROTOBUF_LIBS) $(GTEST_LIBS)

script_tests += tests/unit/machine/machine_compile_errors.py
EXTRA_DIST += tests/unit/machine/machine_compile_errors.py
