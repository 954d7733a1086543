# The load generators of the cluster tests.
noinst_PROGRAMS += tests/cluster/assent-test-writer
tests_cluster_assent_test_writer_SOURCES = tests/cluster/session.h tests/cluster/writer.cc
tests_cluster_assent_test_writer_LDADD = src/consensus/wire/libassent_wire.a $(proto_libs)

noinst_PROGRAMS += tests/cluster/assent-test-history
tests_cluster_assent_test_history_SOURCES = tests/cluster/history.cc tests/cluster/session.h
tests_cluster_assent_test_history_LDADD = src/common/codec/libassent_codec.a \
	src/consensus/wire/libassent_wire.a src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS)

noinst_PROGRAMS += tests/cluster/assent-test-store
tests_cluster_assent_test_store_SOURCES = tests/cluster/store.cc
tests_cluster_assent_test_store_LDADD = src/client/libassent/libassent.la

noinst_PROGRAMS += tests/cluster/assent-test-sites
tests_cluster_assent_test_sites_SOURCES = tests/cluster/sites.cc
tests_cluster_assent_test_sites_LDADD = src/arbiter/connection/libassent_arbiter_connection.a \
	$(arbiter_libs)

# The tools of the nemesis: network faults, disk and clock faults, and a ledger dump.
noinst_PROGRAMS += tests/cluster/assent-test-switch
tests_cluster_assent_test_switch_SOURCES = tests/cluster/switch/main.cc \
	tests/cluster/switch/fabric.cc tests/cluster/switch/fabric.h

noinst_PROGRAMS += tests/cluster/assent-test-shim.so
tests_cluster_assent_test_shim_so_SOURCES = tests/cluster/shim/shim.cc tests/cluster/shim/shim.h
tests_cluster_assent_test_shim_so_CXXFLAGS = $(AM_CXXFLAGS) -fPIC
# The shim is linked without libtool, because libtool interprets -shared differently for programs.
tests_cluster_assent_test_shim_so_LINK = $(CXX) $(AM_CXXFLAGS) $(CXXFLAGS) $(AM_LDFLAGS) \
	$(LDFLAGS) -shared -o $@

noinst_PROGRAMS += tests/cluster/assent-test-ledger
tests_cluster_assent_test_ledger_SOURCES = tests/cluster/ledger_dump.cc
tests_cluster_assent_test_ledger_LDADD = src/consensus/ledger/libassent_ledger.a \
	src/consensus/wire/libassent_wire.a src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS)

check_PROGRAMS += tests/cluster/test_fabric
tests_cluster_test_fabric_SOURCES = tests/cluster/switch/test_fabric.cc \
	tests/cluster/switch/fabric.cc tests/cluster/switch/fabric.h
tests_cluster_test_fabric_LDADD = $(GTEST_LIBS)

EXTRA_DIST += tests/cluster/claims tests/cluster/core tests/cluster/etcd \
	tests/cluster/integrations tests/cluster/machine tests/cluster/programs tests/cluster/vm
EXTRA_DIST += tests/cluster/released
# Without this rule, make would try to build this directory from machine.cc.
tests/cluster/machine: ;
EXTRA_DIST += tests/cluster/ageing tests/cluster/bench-snapshot \
	tests/cluster/corosync-conf tests/cluster/day tests/cluster/other-formats \
	tests/cluster/nemesis tests/cluster/old-data tests/cluster/counter.py

# An attached application of the cluster tests.
noinst_PROGRAMS += tests/cluster/assent-test-application
tests_cluster_assent_test_application_SOURCES = tests/cluster/application.cc
tests_cluster_assent_test_application_LDADD = src/consensus/wire/libassent_wire.a $(proto_libs)

if WITH_MACHINE
# The state machines of test_machine.py and of the allocator nemesis.
noinst_PROGRAMS += tests/cluster/assent-test-machine tests/cluster/assent-test-allocator
tests_cluster_assent_test_machine_SOURCES = tests/cluster/machine.cc
tests_cluster_assent_test_machine_LDADD = src/client/libassent/libassent.la
tests_cluster_assent_test_allocator_SOURCES = tests/cluster/allocator.cc
tests_cluster_assent_test_allocator_LDADD = src/client/libassent/libassent.la
endif

noinst_PROGRAMS += tests/cluster/assent-test-storage
tests_cluster_assent_test_storage_SOURCES = tests/cluster/storage_counters.cc
tests_cluster_assent_test_storage_LDADD = src/client/libassent/libassent.la

# A SQLite application that uses the callbacks.
noinst_PROGRAMS += tests/cluster/assent-test-sqlite
tests_cluster_assent_test_sqlite_SOURCES = tests/cluster/sqlite_callbacks.c
tests_cluster_assent_test_sqlite_CFLAGS = $(example_cflags) $(SQLITE_CFLAGS)
tests_cluster_assent_test_sqlite_LDADD = src/client/libassent/libassent.la $(SQLITE_LIBS)

# The attached application that bench/cost uses for its measurements.
noinst_PROGRAMS += tests/cluster/assent-test-bench-application
tests_cluster_assent_test_bench_application_SOURCES = tests/cluster/bench_application.c
tests_cluster_assent_test_bench_application_CFLAGS = -std=c23 -D_GNU_SOURCE -Wall -Wextra \
	$(ASSENT_CFLAGS)
tests_cluster_assent_test_bench_application_LDADD = src/client/libassent/libassent.la

# A subscriber that uses the C++ interface.
noinst_PROGRAMS += tests/cluster/assent-test-cpp-member
tests_cluster_assent_test_cpp_member_SOURCES = tests/cluster/cpp_member.cc
tests_cluster_assent_test_cpp_member_LDADD = src/client/libassent/libassent.la

# One CPG program, with each of the two libraries.
noinst_PROGRAMS += tests/cluster/assent-test-libcpg tests/cluster/assent-test-libassent-cpg
tests_cluster_assent_test_libcpg_SOURCES = tests/cluster/cpg_member.c
tests_cluster_assent_test_libcpg_CFLAGS = $(tests_cluster_assent_test_bench_application_CFLAGS) \
	$(CPG_CFLAGS)
tests_cluster_assent_test_libcpg_LDADD = $(CPG_LIBS)
tests_cluster_assent_test_libassent_cpg_SOURCES = tests/cluster/cpg_member.c
tests_cluster_assent_test_libassent_cpg_CFLAGS = $(tests_cluster_assent_test_libcpg_CFLAGS) \
	-DWITH_ASSENT
tests_cluster_assent_test_libassent_cpg_LDADD = $(cpg_libraries)

# The applications whose data is in tests/cluster/released/data.
noinst_PROGRAMS += tests/cluster/assent-test-released-worker
tests_cluster_assent_test_released_worker_SOURCES = tests/cluster/assentcluster/released/worker.c
tests_cluster_assent_test_released_worker_CFLAGS = $(tests_cluster_assent_test_libcpg_CFLAGS)
tests_cluster_assent_test_released_worker_LDADD = $(cpg_libraries)

if WITH_MACHINE
noinst_PROGRAMS += tests/cluster/assent-test-released-journal
tests_cluster_assent_test_released_journal_SOURCES = \
	tests/cluster/assentcluster/released/journal.cc
tests_cluster_assent_test_released_journal_LDADD = src/client/libassent/libassent.la
endif
