# The simulator's own tests.
check_PROGRAMS += tests/unit/test_sim
nodist_tests_unit_test_sim_SOURCES = tests/unit/test_sim.parts.cc
EXTRA_tests_unit_test_sim_SOURCES = \
	tests/unit/test_sim_clients.cc \
	tests/unit/test_sim_cpg.cc \
	tests/unit/test_sim_nemesis.cc \
	tests/unit/test_sim_runner.cc \
	tests/unit/test_sim_two_machines.cc
tests_unit_test_sim_LDADD = $(sim_libraries) $(GTEST_LIBS)
