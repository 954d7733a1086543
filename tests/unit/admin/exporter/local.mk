check_PROGRAMS += tests/unit/admin/exporter/test_exporter
tests_unit_admin_exporter_test_exporter_SOURCES = tests/unit/admin/exporter/test_exporter.cc
tests_unit_admin_exporter_test_exporter_LDADD = src/admin/exporter/libassent_exporter.a \
	src/admin/diagnosis/libassent_diagnosis.a $(status_library) $(proto_libs) $(GTEST_LIBS)
