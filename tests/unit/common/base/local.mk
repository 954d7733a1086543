check_PROGRAMS += tests/unit/common/base/test_crc32c tests/unit/common/base/test_log \
	tests/unit/common/base/test_loop
tests_unit_common_base_test_log_SOURCES = tests/unit/common/base/test_log.cc
tests_unit_common_base_test_log_LDADD = src/common/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
tests_unit_common_base_test_loop_SOURCES = tests/unit/common/base/test_loop.cc
tests_unit_common_base_test_loop_LDADD = src/common/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
tests_unit_common_base_test_crc32c_SOURCES = tests/unit/common/base/test_crc32c.cc
tests_unit_common_base_test_crc32c_LDADD = src/common/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
check_PROGRAMS += tests/unit/common/base/test_worker
tests_unit_common_base_test_worker_SOURCES = tests/unit/common/base/test_worker.cc
tests_unit_common_base_test_worker_LDADD = src/common/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
