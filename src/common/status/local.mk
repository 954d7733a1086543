# The typed status, its JSON codec, and the causes of errors.
noinst_LIBRARIES += src/common/status/libassent_status.a
status_sources = \
	src/common/status/causes.h \
	src/common/status/json.cc \
	src/common/status/names.h \
	src/common/status/replication.h \
	src/common/status/status.cc src/common/status/status.h \
	src/common/status/verdict.h
nodist_src_common_status_libassent_status_a_SOURCES = src/common/status/libassent_status_a.parts.cc
EXTRA_src_common_status_libassent_status_a_SOURCES = $(status_sources)
status_library = src/common/status/libassent_status.a
