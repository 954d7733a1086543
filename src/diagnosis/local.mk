# The rules by which `assentctl check` and the exporter's page find problems in a group's status.
noinst_LIBRARIES += src/diagnosis/libassent_diagnosis.a
diagnosis_sources = \
	src/diagnosis/number_format.cc src/diagnosis/number_format.h \
	src/diagnosis/rules.cc src/diagnosis/rules.h
nodist_src_diagnosis_libassent_diagnosis_a_SOURCES = src/diagnosis/libassent_diagnosis_a.parts.cc
EXTRA_src_diagnosis_libassent_diagnosis_a_SOURCES = $(diagnosis_sources)

# -O1 compiles faster and is sufficient, because the rules run about once per second.
src/diagnosis/%.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)
