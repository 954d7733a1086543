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

# -O1 compiles faster and is sufficient, because the rules run about once per second.
src/admin/diagnosis/%.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)
