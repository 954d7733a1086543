check_PROGRAMS += tests/unit/admin/test_admin
nodist_tests_unit_admin_test_admin_SOURCES = tests/unit/admin/test_admin.parts.cc
EXTRA_tests_unit_admin_test_admin_SOURCES = \
	tests/unit/admin/admin_support.h \
	tests/unit/admin/archive/test_archive.cc \
	tests/unit/admin/host/test_host_files.cc \
	tests/unit/admin/plans/test_failed_commands.cc \
	tests/unit/admin/plans/test_join.cc \
	tests/unit/admin/plans/test_nodelist.cc \
	tests/unit/admin/plans/test_removal.cc \
	tests/unit/admin/plans/test_restore_plan.cc \
	tests/unit/admin/plans/test_settings_change.cc
tests_unit_admin_test_admin_LDADD = $(change_libs) $(host_admin_libs) $(GTEST_LIBS)
