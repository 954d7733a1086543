# Calls of state machines with JSON values, which assentctl and assent-gateway share.
noinst_LIBRARIES += src/calls/libassent_calls.a
calls_sources = \
	src/calls/json.cc src/calls/json.h \
	src/calls/requests.cc src/calls/requests.h \
	src/calls/times.cc src/calls/times.h
nodist_src_calls_libassent_calls_a_SOURCES = \
	src/calls/libassent_calls_a.parts.cc
EXTRA_src_calls_libassent_calls_a_SOURCES = $(calls_sources)
calls_libs = src/calls/libassent_calls.a src/schema/libassent_schema.la
