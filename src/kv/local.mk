# Encoding of kv requests and replies for clients. This library does not depend on RocksDB.
noinst_LIBRARIES += src/kv/libassent_kvrequests.a
src_kv_libassent_kvrequests_a_SOURCES = src/common/codec/kv_requests.cc \
	src/common/codec/kv_requests.h

# The kv state machine without a storage backend.
noinst_LIBRARIES += src/kv/libassent_kvmachine.a
kvmachine_sources = \
	src/kv/value_sizes.cc src/kv/value_sizes.h \
	src/kv/snapshot.cc src/kv/snapshot.h \
	src/kv/digest.cc src/kv/digest.h \
	src/kv/format.h \
	src/kv/leases.cc src/kv/leases.h \
	src/kv/machine.cc src/kv/machine.h \
	src/kv/prefetch.h \
	src/kv/query.cc \
	src/kv/scans.cc src/kv/scans.h \
	src/kv/store.h \
	src/kv/txn.cc \
	src/common/codec/kv_write.cc src/common/codec/kv_write.h
nodist_src_kv_libassent_kvmachine_a_SOURCES = src/kv/libassent_kvmachine_a.parts.cc
EXTRA_src_kv_libassent_kvmachine_a_SOURCES = $(kvmachine_sources)

if WITH_ROCKSDB
noinst_LIBRARIES += src/kv/libassent_kv.a
kv_sources = \
	src/kv/background_steps.h \
	src/kv/kv.h \
	src/kv/empty_range_cache.cc src/kv/empty_range_cache.h \
	src/kv/value_cache.cc src/kv/value_cache.h \
	src/kv/write_buffer.cc src/kv/write_buffer.h \
	src/kv/rocks_loader.cc src/kv/rocks_loader.h \
	src/kv/rocks_store.cc src/kv/rocks_store.h \
	src/kv/rocks_view.cc
nodist_src_kv_libassent_kv_a_SOURCES = src/kv/libassent_kv_a.parts.cc
EXTRA_src_kv_libassent_kv_a_SOURCES = $(kv_sources)
kv_library = src/kv/libassent_kv.a src/kv/libassent_kvmachine.a src/rocks/libassent_rocks.a
kv_external_libs = $(ROCKSDB_LIBS)
endif
