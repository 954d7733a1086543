# The daemon's worker threads for running a built-in application and for reading the ledger.
noinst_LIBRARIES += src/daemon/app/libassent_app.a
app_sources = \
	src/daemon/app/application.h \
	src/daemon/app/application_thread.h \
	src/daemon/app/lease.h \
	src/daemon/app/reader_thread.cc src/daemon/app/reader_thread.h \
	src/daemon/app/runner.cc src/daemon/app/runner.h
nodist_src_daemon_app_libassent_app_a_SOURCES = src/daemon/app/libassent_app_a.parts.cc
EXTRA_src_daemon_app_libassent_app_a_SOURCES = $(app_sources)
