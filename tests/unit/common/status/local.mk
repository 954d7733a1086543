check_PROGRAMS += tests/unit/common/status/test_status_json
tests_unit_common_status_test_status_json_SOURCES = tests/unit/common/status/test_status_json.cc
tests_unit_common_status_test_status_json_LDADD = $(status_library) $(GTEST_LIBS)
