check_PROGRAMS += tests/unit/test_core
nodist_tests_unit_test_core_SOURCES = tests/unit/test_core.parts.cc
EXTRA_tests_unit_test_core_SOURCES = \
	tests/unit/test_core_arbiters.cc \
	tests/unit/test_core_cancel.cc \
	tests/unit/test_core_catch_up.cc \
	tests/unit/test_core_clients.cc \
	tests/unit/test_core_compaction.cc \
	tests/unit/test_core_recovery.cc \
	tests/unit/test_core_durability.cc tests/unit/test_core_lease.cc \
	tests/unit/test_core_availability.cc \
	tests/unit/test_core_owners.cc \
	tests/unit/test_core_preference.cc \
	tests/unit/test_core_proposal_window.cc \
	tests/unit/test_core_quorum.cc \
	tests/unit/test_core_replica.cc \
	tests/unit/test_core_stamps.cc \
	tests/unit/test_core_voters.cc \
	tests/unit/test_core_winner.cc \
	tests/unit/test_transport.cc \
	tests/unit/replica_bench.h
tests_unit_test_core_LDADD = src/group/libassent_descriptions.a src/transport/libassent_transport.a \
	src/core/libassent_invariants.a src/core/libassent_core.a $(GTEST_LIBS)
