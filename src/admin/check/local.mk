# Collects the facts of a host, for the agent and assentctl.
noinst_LIBRARIES += src/admin/check/libassent_check.a
host_check_sources = \
	src/admin/check/check.cc src/admin/check/check.h \
	src/admin/check/cluster_tools.cc src/admin/check/cluster_tools.h
nodist_src_admin_check_libassent_check_a_SOURCES = src/admin/check/libassent_check_a.parts.cc
EXTRA_src_admin_check_libassent_check_a_SOURCES = $(host_check_sources)
host_check_libs = src/admin/check/libassent_check.a \
	src/admin/diagnosis/host/libassent_host_rules.a src/admin/diagnosis/libassent_diagnosis.a \
	$(PUGIXML_LIBS)

# -O1 compiles faster and is sufficient, because the checks run only every few seconds.
src/admin/check/%.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)
