# Threads of the daemon: of a built-in application, whichever it is, and of the ledger's readers.
noinst_LIBRARIES += src/app/libassent_app.a
src_app_libassent_app_a_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(QB_CFLAGS)
app_sources = \
	src/app/application.h \
	src/app/application_thread.h \
	src/app/lease.h \
	src/app/reader_thread.cc src/app/reader_thread.h \
	src/app/runner.cc src/app/runner.h
if SINGLE_FILES
src_app_libassent_app_a_SOURCES = $(app_sources)
else
nodist_src_app_libassent_app_a_SOURCES = src/app/libassent_app_a.parts.cc
EXTRA_src_app_libassent_app_a_SOURCES = $(app_sources)
endif

# Requests and answers of the kv application, for clients: no RocksDB here.
noinst_LIBRARIES += src/app/libassent_kvrequests.a
src_app_libassent_kvrequests_a_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS)
src_app_libassent_kvrequests_a_SOURCES = src/app/kv/kv_requests.cc src/app/kv/kv_requests.h

# The kv application but for its store.
noinst_LIBRARIES += src/app/libassent_kvmachine.a
src_app_libassent_kvmachine_a_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS)
kvmachine_sources = \
	src/app/kv/kv_copy.cc src/app/kv/kv_copy.h \
	src/app/kv/kv_digest.cc src/app/kv/kv_digest.h \
	src/app/kv/kv_format.h \
	src/app/kv/kv_leases.cc src/app/kv/kv_leases.h \
	src/app/kv/kv_machine.cc src/app/kv/kv_machine.h \
	src/app/kv/kv_query.cc \
	src/app/kv/kv_scans.cc src/app/kv/kv_scans.h \
	src/app/kv/kv_store.h \
	src/app/kv/kv_txn.cc \
	src/app/kv/kv_write.cc src/app/kv/kv_write.h
if SINGLE_FILES
src_app_libassent_kvmachine_a_SOURCES = $(kvmachine_sources)
else
nodist_src_app_libassent_kvmachine_a_SOURCES = src/app/libassent_kvmachine_a.parts.cc
EXTRA_src_app_libassent_kvmachine_a_SOURCES = $(kvmachine_sources)
endif

if WITH_ROCKSDB
noinst_LIBRARIES += src/app/libassent_kv.a
src_app_libassent_kv_a_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS)
kv_sources = \
	src/app/kv/background_steps.h \
	src/app/kv/kv.h \
	src/app/kv/kv_gaps.cc src/app/kv/kv_gaps.h \
	src/app/kv/kv_recent.cc src/app/kv/kv_recent.h \
	src/app/kv/kv_value_sizes.cc src/app/kv/kv_value_sizes.h \
	src/app/kv/retrying_files.cc src/app/kv/retrying_files.h \
	src/app/kv/rocks_load.cc src/app/kv/rocks_load.h \
	src/app/kv/rocks_store.cc src/app/kv/rocks_store.h \
	src/app/kv/rocks_view.cc
if SINGLE_FILES
src_app_libassent_kv_a_SOURCES = $(kv_sources)
else
nodist_src_app_libassent_kv_a_SOURCES = src/app/libassent_kv_a.parts.cc
EXTRA_src_app_libassent_kv_a_SOURCES = $(kv_sources)
endif
kv_library = src/app/libassent_kv.a src/app/libassent_kvmachine.a
kv_needs = $(ROCKSDB_LIBS)
endif
