# Benchmarks. `make bench-peers` compares assent with etcd, ZooKeeper, Redis and libraft.
bench_programs = bench/arbiter-load $(machine_bench_programs)
EXTRA_DIST += bench/arbiter bench/peers bench/growth bench/large-store bench/locks \
	bench/loads.py bench/systems.py bench/plot.py
EXTRA_DIST += bench/baseline.py bench/report.py bench/rounds.py \
	bench/test_bench.py
script_tests += bench/test_bench.py
if HAVE_PEERS
EXTRA_PROGRAMS += bench/peer-load
bench_programs += bench/peer-load
bench_peer_load_CPPFLAGS = $(AM_CPPFLAGS) $(PEERS_CFLAGS)
bench_peer_load_SOURCES = bench/main.cc \
	bench/connection.cc bench/connection.h \
	bench/tls_client.cc bench/tls_client.h \
	bench/etcd.cc bench/floor.cc bench/libraft.cc bench/peers.h bench/redis.cc bench/zookeeper.cc
bench_peer_load_LDADD = $(bench_libs) $(PEERS_LIBS) $(kv_external_libs)
endif

# Measures one arbiter that serves thousands of clusters: make bench-arbiter
EXTRA_PROGRAMS += bench/arbiter-load
bench_arbiter_load_SOURCES = bench/arbiter_load.cc bench/generator/cpu.cc \
	bench/generator/cpu.h
bench_arbiter_load_LDADD = src/arbiter/connection/libassent_arbiter_connection.a $(arbiter_libs)

bench-arbiter: src/arbiter/arbiterd/assent-arbiterd bench/arbiter-load
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/arbiter $(BENCH_FLAGS)

# Compares the state machine API with the built-in store: make bench-machine
EXTRA_DIST += bench/machine bench/machine_report.py
machine_bench_programs = bench/machine-load bench/assent-sync-counter.so
EXTRA_PROGRAMS += bench/machine-load bench/assent-sync-counter.so
bench_machine_load_SOURCES = bench/machine_load.cc
bench_machine_load_LDADD = src/client/libassent/libassent.la $(bench_libs)
bench_assent_sync_counter_so_SOURCES = bench/sync_counter.c
bench_assent_sync_counter_so_CFLAGS = $(bench_assent_cost_clock_so_CFLAGS)
bench_assent_sync_counter_so_LINK = $(bench_assent_cost_clock_so_LINK)

bench-machine: all $(machine_bench_programs)
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/machine $(BENCH_FLAGS)

# Measures the cost of watchers and of idempotency keys: make bench-watchers
EXTRA_DIST += bench/machine-watchers
bench-watchers: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/machine-watchers $(BENCH_FLAGS)

bench-programs: $(bench_programs)
bench-peers: all bench-programs
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/peers $(BENCH_FLAGS)
EXTRA_DIST += bench/etcd-api bench/etcd-size bench/etcd_clusters.py
bench-etcd: all bench-programs
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/etcd-api $(BENCH_FLAGS)
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/etcd-size $(BENCH_SIZE_FLAGS)
EXTRA_DIST += bench/idle bench/idle_clusters.py
bench-idle: all bench-programs
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/idle $(BENCH_FLAGS)
EXTRA_DIST += bench/replication bench/replication_loads.py
bench-replication: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/replication $(BENCH_FLAGS)
bench-locks: all bench-programs
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/locks $(BENCH_FLAGS)

# Counts the instructions, system calls and disk syncs per request: make bench-cost
EXTRA_DIST += bench/cost
noinst_PROGRAMS += bench/assent-cost-clock.so
bench_assent_cost_clock_so_SOURCES = bench/cost_clock.c
bench_assent_cost_clock_so_CFLAGS = -std=c11 -D_GNU_SOURCE -Wall -Wextra $(ASSENT_CFLAGS) \
	-fPIC
# Linked without libtool, because libtool gives -shared another meaning for programs.
bench_assent_cost_clock_so_LINK = $(CC) $(CFLAGS) $(LDFLAGS) -shared -o $@

bench-cost: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/bench/cost $(BENCH_FLAGS)
