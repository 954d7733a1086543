# The simulator's own tests.
check_PROGRAMS += tests/unit/sim/test_sim
nodist_tests_unit_sim_test_sim_SOURCES = tests/unit/sim/test_sim.parts.cc
EXTRA_tests_unit_sim_test_sim_SOURCES = \
	tests/unit/sim/test_sim_clients.cc \
	tests/unit/sim/test_sim_cpg.cc \
	tests/unit/sim/test_sim_nemesis.cc \
	tests/unit/sim/test_sim_runner.cc \
	tests/unit/sim/test_sim_two_machines.cc
tests_unit_sim_test_sim_LDADD = $(sim_libraries) $(GTEST_LIBS)
