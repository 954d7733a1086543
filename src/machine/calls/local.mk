# Calls of state machines with JSON values, which assentctl and assent-gateway share.
noinst_LIBRARIES += src/machine/calls/libassent_calls.a
calls_sources = \
	src/machine/calls/json.cc src/machine/calls/json.h \
	src/machine/calls/requests.cc src/machine/calls/requests.h \
	src/machine/calls/times.cc src/machine/calls/times.h
nodist_src_machine_calls_libassent_calls_a_SOURCES = \
	src/machine/calls/libassent_calls_a.parts.cc
EXTRA_src_machine_calls_libassent_calls_a_SOURCES = $(calls_sources)
calls_libs = src/machine/calls/libassent_calls.a src/machine/schema/libassent_schema.la \
	proto/libmachine.la
