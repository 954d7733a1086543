check_PROGRAMS += tests/unit/common/base/test_base
nodist_tests_unit_common_base_test_base_SOURCES = tests/unit/common/base/test_base.parts.cc
EXTRA_tests_unit_common_base_test_base_SOURCES = \
	tests/unit/common/base/run_loop.h \
	tests/unit/common/base/test_crc32c.cc \
	tests/unit/common/base/test_loop.cc \
	tests/unit/common/base/test_sequence_map.cc \
	tests/unit/common/base/test_user_lookup.cc \
	tests/unit/common/base/test_worker.cc \
	tests/unit/common/base/test_writeback.cc
tests_unit_common_base_test_base_LDADD = src/common/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/common/base/test_log
tests_unit_common_base_test_log_SOURCES = \
	tests/unit/common/base/test_log.cc
tests_unit_common_base_test_log_LDADD = src/common/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
