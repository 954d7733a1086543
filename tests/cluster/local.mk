# The load generators of the cluster tests.
noinst_PROGRAMS += tests/cluster/assent-test-writer
tests_cluster_assent_test_writer_SOURCES = tests/cluster/session.h tests/cluster/writer.cc
tests_cluster_assent_test_writer_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS)
tests_cluster_assent_test_writer_LDADD = src/wire/libassent_wire.a $(proto_libs)

noinst_PROGRAMS += tests/cluster/assent-test-history
tests_cluster_assent_test_history_SOURCES = tests/cluster/history.cc tests/cluster/session.h
tests_cluster_assent_test_history_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS)
tests_cluster_assent_test_history_LDADD = src/kv/libassent_kvrequests.a src/wire/libassent_wire.a \
	src/base/libassent_base.a $(proto_libs) $(QB_LIBS)

noinst_PROGRAMS += tests/cluster/assent-test-claims
tests_cluster_assent_test_claims_SOURCES = tests/cluster/claims.cc
tests_cluster_assent_test_claims_LDADD = src/libassent/libassent.la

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
tests_cluster_assent_test_ledger_LDADD = src/ledger/libassent_ledger.a src/wire/libassent_wire.a \
	src/base/libassent_base.a $(proto_libs) $(QB_LIBS)

check_PROGRAMS += tests/cluster/test_fabric
tests_cluster_test_fabric_SOURCES = tests/cluster/switch/test_fabric.cc \
	tests/cluster/switch/fabric.cc tests/cluster/switch/fabric.h
tests_cluster_test_fabric_LDADD = $(GTEST_LIBS)

EXTRA_DIST += tests/cluster/ageing tests/cluster/bench-snapshot \
	tests/cluster/test_adapters.py tests/cluster/test_arbiters.py \
	tests/cluster/test_attached.py tests/cluster/test_tie_breakers.py \
	tests/cluster/test_backup.py tests/cluster/test_one_winner.py tests/cluster/test_setup.py \
	tests/cluster/test_basic.py tests/cluster/test_check.py tests/cluster/test_claims.py \
	tests/cluster/test_clients.py tests/cluster/test_compaction.py \
	tests/cluster/test_claims_survive.py tests/cluster/test_recovery.py \
	tests/cluster/test_ctdb.py tests/cluster/test_ctdb_faults.py tests/cluster/test_ocf_claim.py \
	tests/cluster/test_device.py tests/cluster/test_ocf_postgresql.py \
	tests/cluster/test_disk.py tests/cluster/test_tutorial.py \
	tests/cluster/test_etcd.py tests/cluster/test_etcd_clients.py \
	tests/cluster/test_etcd_formats.py tools/convert-etcd-snapshot \
	tests/cluster/etcd-snapshots \
	tests/cluster/test_etcd_faults.py tests/cluster/test_etcd_isolation.py \
	tests/cluster/test_etcd_differential.py \
	tests/cluster/test_etcd_operations.py \
	tests/cluster/test_etcd_site.py \
	tests/cluster/test_exporter.py \
	tests/cluster/test_etcd_nemesis.py tests/cluster/test_failover.py \
	tests/cluster/test_fencing_numbers.py \
	tests/cluster/test_first_start.py \
	tests/cluster/test_greedy.py \
	tests/cluster/test_guard.py \
	tests/cluster/test_attached.py tests/cluster/test_hang.py tests/cluster/test_watch.py \
	tests/cluster/test_hang.py \
	tests/cluster/test_call.py tests/cluster/test_examples.py \
	tests/cluster/test_examples_killed.py \
	tests/cluster/test_input.py \
	tests/cluster/test_kill.py \
	tests/cluster/test_links.py \
	tests/cluster/test_lock.py \
	tests/cluster/test_machine_faults.py \
	tests/cluster/test_machine_python.py tests/cluster/test_machine_upgrades.py \
	tests/cluster/test_machine_watches.py tests/cluster/test_gateway.py \
	tests/cluster/test_matrix.py \
	tests/cluster/test_nemesis.py tests/cluster/test_quorum.py \
	tests/cluster/test_reload.py \
	tests/cluster/test_settings.py \
	tests/cluster/test_replication.py tests/cluster/test_cpg_losses.py \
	tests/cluster/test_restored.py \
	tests/cluster/test_runbook.py tests/cluster/day \
	tests/cluster/test_security.py \
	tests/cluster/test_skip.py \
	tests/cluster/test_stamps.py \
	tests/cluster/test_status.py \
	tests/cluster/test_try.py \
	tests/cluster/test_voters.py \
	tests/cluster/test_watch.py \
	tests/cluster/nemesis tests/cluster/claims-nemesis

EXTRA_DIST += tests/cluster/test_addresses.py tests/cluster/test_old_data.py \
	tests/cluster/corosync-conf tests/cluster/old-data

# An attached application of the cluster tests.
noinst_PROGRAMS += tests/cluster/assent-test-application
tests_cluster_assent_test_application_SOURCES = tests/cluster/application.cc
tests_cluster_assent_test_application_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS)
tests_cluster_assent_test_application_LDADD = src/wire/libassent_wire.a $(proto_libs)

# The state machines of test_machine.py and of the allocator nemesis.
noinst_PROGRAMS += tests/cluster/assent-test-machine tests/cluster/assent-test-allocator
tests_cluster_assent_test_machine_SOURCES = tests/cluster/machine.cc
tests_cluster_assent_test_machine_LDADD = src/libassent/libassent.la
tests_cluster_assent_test_allocator_SOURCES = tests/cluster/allocator.cc
tests_cluster_assent_test_allocator_LDADD = src/libassent/libassent.la
EXTRA_DIST += tests/cluster/allocator-nemesis tests/cluster/test_allocator_history.py \
	tests/cluster/test_machine.py

# The attached application that bench/cost uses for its measurements.
noinst_PROGRAMS += tests/cluster/assent-test-bench-application
tests_cluster_assent_test_bench_application_SOURCES = tests/cluster/bench_application.c
tests_cluster_assent_test_bench_application_CFLAGS = -std=c11 -D_GNU_SOURCE -Wall -Wextra \
	$(ASSENT_CFLAGS)
tests_cluster_assent_test_bench_application_LDADD = src/libassent/libassent.la

# An attached application that reads under the delegated lease.
noinst_PROGRAMS += tests/cluster/assent-test-lease-application
tests_cluster_assent_test_lease_application_SOURCES = tests/cluster/lease_application.c
tests_cluster_assent_test_lease_application_CFLAGS = \
	$(tests_cluster_assent_test_bench_application_CFLAGS)
tests_cluster_assent_test_lease_application_LDADD = src/libassent/libassent.la
EXTRA_DIST += tests/cluster/test_delegated_lease.py
