check_PROGRAMS += tests/unit/admin/diagnosis/test_diagnosis
nodist_tests_unit_admin_diagnosis_test_diagnosis_SOURCES = \
	tests/unit/admin/diagnosis/test_diagnosis.parts.cc
EXTRA_tests_unit_admin_diagnosis_test_diagnosis_SOURCES = \
	tests/unit/admin/check/test_cluster_tools.cc \
	tests/unit/admin/diagnosis/findings_support.h \
	tests/unit/admin/diagnosis/test_config_findings.cc \
	tests/unit/admin/diagnosis/test_daemon_findings.cc \
	tests/unit/admin/diagnosis/test_quorum_findings.cc
tests_unit_admin_diagnosis_test_diagnosis_LDADD = $(host_check_libs) $(host_admin_libs) \
	$(GTEST_LIBS)
