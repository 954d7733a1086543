# The kv state machine without a storage backend.
noinst_LIBRARIES += src/daemon/kv/libassent_kvmachine.a
kvmachine_sources = \
	src/daemon/kv/digest.cc src/daemon/kv/digest.h \
	src/daemon/kv/effect_log.cc src/daemon/kv/effect_log.h \
	src/daemon/kv/format.h \
	src/daemon/kv/leases.cc src/daemon/kv/leases.h \
	src/daemon/kv/machine.cc src/daemon/kv/machine.h \
	src/daemon/kv/prefetch.h \
	src/daemon/kv/query.cc \
	src/daemon/kv/scans.cc src/daemon/kv/scans.h \
	src/daemon/kv/snapshot.cc src/daemon/kv/snapshot.h \
	src/daemon/kv/store.h \
	src/daemon/kv/txn.cc \
	src/daemon/kv/value_sizes.cc src/daemon/kv/value_sizes.h
nodist_src_daemon_kv_libassent_kvmachine_a_SOURCES = src/daemon/kv/libassent_kvmachine_a.parts.cc
EXTRA_src_daemon_kv_libassent_kvmachine_a_SOURCES = $(kvmachine_sources)

if WITH_ROCKSDB
noinst_LIBRARIES += src/daemon/kv/libassent_kv.a
kv_sources = \
	src/daemon/kv/background_steps.h \
	src/daemon/kv/kv.h \
	src/daemon/kv/empty_range_cache.cc src/daemon/kv/empty_range_cache.h \
	src/daemon/kv/value_cache.cc src/daemon/kv/value_cache.h \
	src/daemon/kv/write_buffer.cc src/daemon/kv/write_buffer.h \
	src/daemon/kv/rocks_loader.cc src/daemon/kv/rocks_loader.h \
	src/daemon/kv/rocks_store.cc src/daemon/kv/rocks_store.h \
	src/daemon/kv/rocks_view.cc
nodist_src_daemon_kv_libassent_kv_a_SOURCES = src/daemon/kv/libassent_kv_a.parts.cc
EXTRA_src_daemon_kv_libassent_kv_a_SOURCES = $(kv_sources)
kv_library = src/daemon/kv/libassent_kv.a src/daemon/kv/libassent_kvmachine.a \
	src/common/codec/libassent_codec.a src/common/rocks/libassent_rocks.a
kv_external_libs = $(ROCKSDB_LIBS)
endif
