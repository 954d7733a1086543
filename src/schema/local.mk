# The schemas of state machines, which libassent, assentctl and the gateway share.
schema_sources = \
	src/schema/evolution.cc src/schema/evolution.h \
	src/schema/schema.cc src/schema/schema.h

noinst_LTLIBRARIES += src/schema/libassent_schema.la
src_schema_libassent_schema_la_CXXFLAGS = $(hidden_cxxflags)
nodist_src_schema_libassent_schema_la_SOURCES = src/schema/libassent_schema_la.parts.cc
EXTRA_src_schema_libassent_schema_la_SOURCES = $(schema_sources)
