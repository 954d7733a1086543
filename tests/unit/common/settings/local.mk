check_PROGRAMS += tests/unit/common/settings/test_settings
tests_unit_common_settings_test_settings_SOURCES = tests/unit/common/settings/test_settings.cc
tests_unit_common_settings_test_settings_LDADD = $(settings_library) \
	src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(GTEST_LIBS)
