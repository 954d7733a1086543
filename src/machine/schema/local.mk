# The schemas of state machines, which libassent, assentctl and the gateway share.
schema_sources = \
	src/machine/schema/evolution.cc src/machine/schema/evolution.h \
	src/machine/schema/schema.cc src/machine/schema/schema.h

noinst_LTLIBRARIES += src/machine/schema/libassent_schema.la
src_machine_schema_libassent_schema_la_CXXFLAGS = $(hidden_cxxflags)
nodist_src_machine_schema_libassent_schema_la_SOURCES = \
	src/machine/schema/libassent_schema_la.parts.cc
EXTRA_src_machine_schema_libassent_schema_la_SOURCES = $(schema_sources)
