# The daemon's worker threads for running a built-in application and for reading the ledger.
noinst_LIBRARIES += src/app/libassent_app.a
app_sources = \
	src/app/application.h \
	src/app/application_thread.h \
	src/app/lease.h \
	src/app/reader_thread.cc src/app/reader_thread.h \
	src/app/runner.cc src/app/runner.h
nodist_src_app_libassent_app_a_SOURCES = src/app/libassent_app_a.parts.cc
EXTRA_src_app_libassent_app_a_SOURCES = $(app_sources)
