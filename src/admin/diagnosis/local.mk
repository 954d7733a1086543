# The findings and the overview that assentctl, the agent and the exporter show.
noinst_LIBRARIES += src/admin/diagnosis/libassent_diagnosis.a
diagnosis_sources = \
	src/admin/diagnosis/facts.cc src/admin/diagnosis/facts.h \
	src/admin/diagnosis/finding.cc src/admin/diagnosis/finding.h \
	src/admin/diagnosis/group_rules.cc \
	src/admin/diagnosis/number_format.cc src/admin/diagnosis/number_format.h \
	src/admin/diagnosis/overview.cc src/admin/diagnosis/overview.h \
	src/admin/diagnosis/rules.cc src/admin/diagnosis/rules.h
nodist_src_admin_diagnosis_libassent_diagnosis_a_SOURCES = \
	src/admin/diagnosis/libassent_diagnosis_a.parts.cc
EXTRA_src_admin_diagnosis_libassent_diagnosis_a_SOURCES = $(diagnosis_sources)

# The rules for the facts of a host. The exporter omits them, because they link corosync's code.
noinst_LIBRARIES += src/admin/diagnosis/host/libassent_host_rules.a
host_rule_sources = \
	src/admin/diagnosis/host/config_findings.cc \
	src/admin/diagnosis/host/host_findings.cc \
	src/admin/diagnosis/host/problem_finder.h \
	src/admin/diagnosis/host/quorum_findings.cc \
	src/admin/diagnosis/host/quorum_section.cc src/admin/diagnosis/host/quorum_section.h \
	src/admin/diagnosis/host/rules.cc src/admin/diagnosis/host/rules.h
nodist_src_admin_diagnosis_host_libassent_host_rules_a_SOURCES = \
	src/admin/diagnosis/host/libassent_host_rules_a.parts.cc
EXTRA_src_admin_diagnosis_host_libassent_host_rules_a_SOURCES = $(host_rule_sources)

# -O1 compiles faster and is sufficient, because the rules run about once per second.
src/admin/diagnosis/%.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)
