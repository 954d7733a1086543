# Example programs, which the cluster tests also run. They are built with the tests, and only their
# sources are installed.
examplesdir = $(docdir)/examples
dist_examples_DATA = examples/jobbus.c examples/notes.c examples/sqlite.c
storage_exampledir = $(examplesdir)/storage
dist_storage_example_DATA = examples/storage/jobs.cc examples/storage/jobs.py \
	examples/storage/settings.py
if WITH_MACHINE
dist_examples_DATA += examples/CMakeLists.txt examples/accounts.cc examples/jobqueue.cc
allocator_exampledir = $(examplesdir)/allocator
dist_allocator_example_DATA = examples/allocator/CMakeLists.txt examples/allocator/main.cc \
	examples/allocator/pool.hpp examples/allocator/pool_test.cc
# ./demo runs the allocator, so it can be built on request even without the tests.
EXTRA_PROGRAMS += examples/allocator/allocator
CLEANFILES += examples/allocator/allocator
examples_allocator_allocator_SOURCES = examples/allocator/main.cc examples/allocator/pool.hpp
examples_allocator_allocator_LDADD = src/client/libassent/libassent.la
if WITH_TESTS
noinst_PROGRAMS += examples/accounts examples/allocator/allocator examples/jobqueue
examples_accounts_SOURCES = examples/accounts.cc
examples_accounts_LDADD = src/client/libassent/libassent.la
examples_jobqueue_SOURCES = examples/jobqueue.cc
examples_jobqueue_LDADD = src/client/libassent/libassent.la
endif
endif
if WITH_TESTS
noinst_PROGRAMS += examples/jobbus examples/jobbus-ported examples/notes examples/sqlite
example_cflags = -std=c23 -pedantic -D_GNU_SOURCE -Wall -Wextra $(ASSENT_CFLAGS) \
	-Wno-unused-parameter
noinst_PROGRAMS += examples/store/leader examples/store/watcher examples/store/service
examples_store_leader_SOURCES = examples/store/leader.cc
examples_store_leader_LDADD = src/client/libassent/libassent.la
examples_store_watcher_SOURCES = examples/store/watcher.cc
examples_store_watcher_LDADD = src/client/libassent/libassent.la
examples_store_service_SOURCES = examples/store/service.c
examples_store_service_CFLAGS = $(example_cflags)
examples_store_service_LDADD = src/client/libassent/libassent.la
examples_sqlite_SOURCES = examples/sqlite.c
examples_sqlite_CFLAGS = $(example_cflags) $(SQLITE_CFLAGS)
examples_sqlite_LDADD = $(sqlite_libraries)
noinst_PROGRAMS += examples/storage/jobs
examples_storage_jobs_SOURCES = examples/storage/jobs.cc
examples_storage_jobs_LDADD = $(sqlite_libraries)
examples_jobbus_SOURCES = examples/jobbus.c
examples_jobbus_CFLAGS = $(example_cflags) $(CPG_CFLAGS)
examples_jobbus_LDADD = $(CPG_LIBS)
examples_jobbus_ported_SOURCES = examples/jobbus.c
examples_jobbus_ported_CFLAGS = $(example_cflags) $(CPG_CFLAGS) -include assent/cpg.h
examples_jobbus_ported_LDADD = $(cpg_libraries)
examples_notes_SOURCES = examples/notes.c
examples_notes_CFLAGS = $(example_cflags)
examples_notes_LDADD = src/client/libassent/libassent.la
endif
EXTRA_DIST += examples/worker.py examples/store/leader.py examples/store/leader_async.py \
	examples/store/watcher.py examples/store/watcher_async.py
