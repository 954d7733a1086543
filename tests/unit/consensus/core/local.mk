check_PROGRAMS += tests/unit/consensus/core/test_core
nodist_tests_unit_consensus_core_test_core_SOURCES = tests/unit/consensus/core/test_core.parts.cc
EXTRA_tests_unit_consensus_core_test_core_SOURCES = \
	tests/unit/consensus/core/test_core_arbiters.cc \
	tests/unit/consensus/core/test_core_bad_disks.cc \
	tests/unit/consensus/core/test_core_cancel.cc \
	tests/unit/consensus/core/test_core_catch_up.cc \
	tests/unit/consensus/core/test_core_clients.cc \
	tests/unit/consensus/core/test_core_compaction.cc \
	tests/unit/consensus/core/test_core_departure.cc \
	tests/unit/consensus/core/test_core_recovery.cc \
	tests/unit/consensus/core/test_core_durability.cc tests/unit/consensus/core/test_core_lease.cc \
	tests/unit/consensus/core/test_core_availability.cc \
	tests/unit/consensus/core/test_core_owners.cc \
	tests/unit/consensus/core/test_core_preference.cc \
	tests/unit/consensus/core/test_core_proposal_window.cc \
	tests/unit/consensus/core/test_core_quorum.cc \
	tests/unit/consensus/core/test_core_replica.cc \
	tests/unit/consensus/core/test_core_stamps.cc \
	tests/unit/consensus/core/test_core_voters.cc \
	tests/unit/consensus/core/test_core_winner.cc \
	tests/unit/consensus/transport/test_transport.cc \
	tests/unit/consensus/core/replica_bench.h
tests_unit_consensus_core_test_core_LDADD = src/daemon/group/libassent_descriptions.a \
	src/consensus/transport/libassent_transport.a src/consensus/core/libassent_invariants.a \
	src/consensus/core/libassent_core.a $(GTEST_LIBS)
