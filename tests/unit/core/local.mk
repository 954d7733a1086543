check_PROGRAMS += tests/unit/core/test_core
nodist_tests_unit_core_test_core_SOURCES = tests/unit/core/test_core.parts.cc
EXTRA_tests_unit_core_test_core_SOURCES = \
	tests/unit/core/test_core_arbiters.cc \
	tests/unit/core/test_core_bad_disks.cc \
	tests/unit/core/test_core_cancel.cc \
	tests/unit/core/test_core_catch_up.cc \
	tests/unit/core/test_core_clients.cc \
	tests/unit/core/test_core_compaction.cc \
	tests/unit/core/test_core_departure.cc \
	tests/unit/core/test_core_recovery.cc \
	tests/unit/core/test_core_durability.cc tests/unit/core/test_core_lease.cc \
	tests/unit/core/test_core_availability.cc \
	tests/unit/core/test_core_owners.cc \
	tests/unit/core/test_core_preference.cc \
	tests/unit/core/test_core_proposal_window.cc \
	tests/unit/core/test_core_quorum.cc \
	tests/unit/core/test_core_replica.cc \
	tests/unit/core/test_core_stamps.cc \
	tests/unit/core/test_core_voters.cc \
	tests/unit/core/test_core_winner.cc \
	tests/unit/core/test_transport.cc \
	tests/unit/core/replica_bench.h
tests_unit_core_test_core_LDADD = src/daemon/group/libassent_descriptions.a \
	src/consensus/transport/libassent_transport.a src/consensus/core/libassent_invariants.a \
	src/consensus/core/libassent_core.a $(GTEST_LIBS)
