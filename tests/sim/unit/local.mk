# The simulator's own tests.
check_PROGRAMS += tests/sim/unit/test_sim
nodist_tests_sim_unit_test_sim_SOURCES = tests/sim/unit/test_sim.parts.cc
EXTRA_tests_sim_unit_test_sim_SOURCES = \
	tests/sim/unit/test_sim_clients.cc \
	tests/sim/unit/test_sim_cpg.cc \
	tests/sim/unit/test_sim_nemesis.cc \
	tests/sim/unit/test_sim_preconditions.cc \
	tests/sim/unit/test_sim_runner.cc \
	tests/sim/unit/test_sim_two_machines.cc
tests_sim_unit_test_sim_LDADD = $(sim_libraries) $(GTEST_LIBS)
