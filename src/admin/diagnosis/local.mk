# The rules by which `assentctl check` and the exporter's page find problems in a group's status.
noinst_LIBRARIES += src/admin/diagnosis/libassent_diagnosis.a
diagnosis_sources = \
	src/admin/diagnosis/number_format.cc src/admin/diagnosis/number_format.h \
	src/admin/diagnosis/rules.cc src/admin/diagnosis/rules.h
nodist_src_admin_diagnosis_libassent_diagnosis_a_SOURCES = \
	src/admin/diagnosis/libassent_diagnosis_a.parts.cc
EXTRA_src_admin_diagnosis_libassent_diagnosis_a_SOURCES = $(diagnosis_sources)

# -O1 compiles faster and is sufficient, because the rules run about once per second.
src/admin/diagnosis/%.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)
