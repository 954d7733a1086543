check_PROGRAMS += tests/unit/consensus/ledger/test_ledger \
	tests/unit/consensus/ledger/test_ledger_thread

nodist_tests_unit_consensus_ledger_test_ledger_SOURCES = \
	tests/unit/consensus/ledger/test_ledger.parts.cc
EXTRA_tests_unit_consensus_ledger_test_ledger_SOURCES = \
	tests/support/expect_failure.h \
	tests/unit/consensus/ledger/ledger_helpers.h \
	tests/unit/consensus/ledger/test_compaction_after_reset.cc \
	tests/unit/consensus/ledger/test_forged_record_in_reused_segment.cc \
	tests/unit/consensus/ledger/test_group_directory_sync.cc \
	tests/unit/consensus/ledger/test_ledger_crash.cc \
	tests/unit/consensus/ledger/test_ledger_recovery.cc \
	tests/unit/consensus/ledger/test_ledger_store.cc \
	tests/unit/consensus/ledger/test_ledger_watermark.cc \
	tests/unit/consensus/ledger/test_read_during_blocked_truncation.cc \
	tests/unit/consensus/ledger/test_read_during_rewrite.cc \
	tests/unit/consensus/ledger/test_stale_state_files.cc \
	tests/unit/consensus/ledger/test_state_file_directory_sync.cc \
	tests/unit/consensus/ledger/test_state_file_write_order.cc \
	tests/unit/consensus/ledger/test_unreadable_sector.cc \
	tests/unit/consensus/repair/test_ledger_repair.cc
tests_unit_consensus_ledger_test_ledger_LDADD = src/consensus/repair/libassent_repair.a \
	src/consensus/core/libassent_core.a tests/support/libmemory_env.a \
	src/consensus/ledger/libassent_ledger.a src/consensus/wire/libassent_wire.a \
	src/common/base/libassent_base.a $(QB_LIBS) $(proto_libs) $(GTEST_LIBS)

tests_unit_consensus_ledger_test_ledger_thread_SOURCES = \
	tests/unit/consensus/ledger/ledger_helpers.h \
	tests/unit/consensus/ledger/test_ledger_thread.cc
tests_unit_consensus_ledger_test_ledger_thread_LDADD = \
	$(tests_unit_consensus_ledger_test_ledger_LDADD)
