# The checks of a host, which the agent and assentctl share.
noinst_LIBRARIES += src/admin/check/libassent_check.a
host_check_sources = \
	src/admin/check/check.cc src/admin/check/check.h \
	src/admin/check/cluster_tools.cc src/admin/check/cluster_tools.h \
	src/admin/check/config_findings.cc \
	src/admin/check/findings.cc src/admin/check/findings.h \
	src/admin/check/host_findings.cc \
	src/admin/check/problem_finder.h \
	src/admin/check/quorum_findings.cc \
	src/admin/check/section_values.h \
	src/admin/check/split_findings.cc src/admin/check/split_findings.h \
	src/admin/check/split_rules.cc src/admin/check/split_rules.h
nodist_src_admin_check_libassent_check_a_SOURCES = src/admin/check/libassent_check_a.parts.cc
EXTRA_src_admin_check_libassent_check_a_SOURCES = $(host_check_sources)
host_check_libs = src/admin/check/libassent_check.a src/admin/diagnosis/libassent_diagnosis.a \
	$(PUGIXML_LIBS)

# -O1 compiles faster and is sufficient, because the checks run only every few seconds.
src/admin/check/%.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)
