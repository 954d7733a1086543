# The typed status, its JSON codec, and the causes of errors.
noinst_LIBRARIES += src/status/libassent_status.a
status_sources = \
	src/status/causes.h \
	src/status/json.cc \
	src/status/replication.h \
	src/status/status.cc src/status/status.h
nodist_src_status_libassent_status_a_SOURCES = src/status/libassent_status_a.parts.cc
EXTRA_src_status_libassent_status_a_SOURCES = $(status_sources)
status_library = src/status/libassent_status.a
