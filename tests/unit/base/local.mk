check_PROGRAMS += tests/unit/base/test_crc32c tests/unit/base/test_log tests/unit/base/test_loop
tests_unit_base_test_log_SOURCES = tests/unit/base/test_log.cc
tests_unit_base_test_log_LDADD = src/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
tests_unit_base_test_loop_CPPFLAGS = $(AM_CPPFLAGS) $(QB_CFLAGS)
tests_unit_base_test_loop_SOURCES = tests/unit/base/test_loop.cc
tests_unit_base_test_loop_LDADD = src/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
tests_unit_base_test_crc32c_SOURCES = tests/unit/base/test_crc32c.cc
tests_unit_base_test_crc32c_LDADD = src/base/libassent_base.a $(QB_LIBS) $(GTEST_LIBS)
