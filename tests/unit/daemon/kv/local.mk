check_PROGRAMS += tests/unit/daemon/kv/test_leases
nodist_tests_unit_daemon_kv_test_leases_SOURCES = tests/unit/daemon/kv/test_leases.parts.cc
EXTRA_tests_unit_daemon_kv_test_leases_SOURCES = tests/unit/daemon/kv/test_leases.cc \
	tests/sim/memory_store.cc src/client/libassent/holder.cc
tests_unit_daemon_kv_test_leases_LDADD = src/daemon/kv/libassent_kvmachine.a \
	src/common/codec/libassent_codec.a src/consensus/wire/libassent_wire.a \
	src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(GTEST_LIBS)

if WITH_ROCKSDB
check_PROGRAMS += tests/unit/daemon/kv/test_kv
nodist_tests_unit_daemon_kv_test_kv_SOURCES = tests/unit/daemon/kv/test_kv.parts.cc
EXTRA_tests_unit_daemon_kv_test_kv_SOURCES = \
	tests/unit/daemon/kv/test_compaction_with_open_view.cc \
	tests/unit/daemon/kv/test_kv.cc \
	tests/unit/daemon/kv/test_kv_bulk.cc \
	tests/unit/daemon/kv/test_kv_cache.cc \
	tests/unit/daemon/kv/test_kv_empty_ranges.cc \
	tests/unit/daemon/kv/test_kv_work.cc
tests_unit_daemon_kv_test_kv_LDADD = $(kv_library) src/consensus/wire/libassent_wire.a \
	src/common/base/libassent_base.a $(ROCKSDB_LIBS) $(proto_libs) $(QB_LIBS) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/daemon/kv/test_kv_killed
tests_unit_daemon_kv_test_kv_killed_SOURCES = tests/unit/daemon/kv/test_kv_killed.cc
tests_unit_daemon_kv_test_kv_killed_LDADD = $(tests_unit_daemon_kv_test_kv_LDADD)

check_PROGRAMS += tests/unit/daemon/kv/test_kv_full
tests_unit_daemon_kv_test_kv_full_SOURCES = tests/unit/daemon/kv/test_kv_full.cc
tests_unit_daemon_kv_test_kv_full_LDADD = $(tests_unit_daemon_kv_test_kv_LDADD)

# "bench/bench kv" runs this benchmark.
EXTRA_PROGRAMS += tests/unit/daemon/kv/bench_kv
tests_unit_daemon_kv_bench_kv_SOURCES = tests/unit/daemon/kv/bench_kv.cc
tests_unit_daemon_kv_bench_kv_LDADD = $(kv_library) src/consensus/wire/libassent_wire.a \
	src/common/base/libassent_base.a $(ROCKSDB_LIBS) $(proto_libs) $(QB_LIBS) $(BENCHMARK_LIBS)
endif
