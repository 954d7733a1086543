# The benchmarks, which bench/bench runs.
EXTRA_DIST += bench/arbiter bench/baseline.py bench/bench bench/cases.py bench/cost \
	bench/disk_loads.py bench/disks bench/etcd-api bench/etcd-size bench/etcd_clusters.py \
	bench/growth bench/idle bench/idle_clusters.py bench/large-store bench/loads.py \
	bench/locks bench/machine bench/machine-watchers bench/machine_report.py \
	bench/modelled_disk.py bench/outage_loads.py bench/outages bench/peers bench/plot.py \
	bench/python_service.py bench/replication bench/replication_loads.py bench/report.py \
	bench/rounds.py bench/systems.py bench/test_bench.py bench/uplink \
	bench/dqlite.py bench/sqlite_rows.py bench/storage bench/storage_systems.py
bench_programs = bench/arbiter-load $(machine_bench_programs)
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

# Serves a disk with a chosen speed.
if HAVE_FUSE
EXTRA_PROGRAMS += bench/modelled-disk
bench_programs += bench/modelled-disk
bench_modelled_disk_SOURCES = bench/modelled_disk.c
bench_modelled_disk_CFLAGS = -std=c23 -D_GNU_SOURCE -D_FILE_OFFSET_BITS=64 -Wall -Wextra \
	$(ASSENT_CFLAGS) -Wno-unused-parameter $(FUSE_CFLAGS)
bench_modelled_disk_LDADD = $(FUSE_LIBS)
endif

# Measures one arbiter that serves thousands of clusters.
EXTRA_PROGRAMS += bench/arbiter-load
bench_arbiter_load_SOURCES = bench/arbiter_load.cc bench/generator/cpu.cc \
	bench/generator/cpu.h
bench_arbiter_load_LDADD = src/arbiter/connection/libassent_arbiter_connection.a $(arbiter_libs)

# Compares the state machine API with the built-in store.
machine_bench_programs = bench/machine-load bench/assent-sync-counter.so
EXTRA_PROGRAMS += bench/machine-load bench/assent-sync-counter.so
bench_machine_load_SOURCES = bench/machine_load.cc
bench_machine_load_LDADD = src/client/libassent/libassent.la $(bench_libs)
bench_assent_sync_counter_so_SOURCES = bench/sync_counter.c
bench_assent_sync_counter_so_CFLAGS = $(bench_assent_cost_clock_so_CFLAGS)
bench_assent_sync_counter_so_LINK = $(bench_assent_cost_clock_so_LINK)

# The applications of bench/storage.
EXTRA_PROGRAMS += bench/sqlite-rows-c bench/sqlite-rows-cpp
bench_programs += bench/sqlite-rows-c bench/sqlite-rows-cpp
bench_sqlite_rows_c_SOURCES = bench/sqlite_rows_c.c
bench_sqlite_rows_c_CFLAGS = $(example_cflags)
bench_sqlite_rows_c_LDADD = $(sqlite_libraries)
bench_sqlite_rows_cpp_SOURCES = bench/sqlite_rows.cc
bench_sqlite_rows_cpp_LDADD = $(sqlite_libraries)

bench-programs: $(bench_programs)

# Counts the instructions, system calls and disk syncs per request.
noinst_PROGRAMS += bench/assent-cost-clock.so
bench_assent_cost_clock_so_SOURCES = bench/cost_clock.c
bench_assent_cost_clock_so_CFLAGS = -std=c23 -D_GNU_SOURCE -Wall -Wextra $(ASSENT_CFLAGS) \
	-fPIC
# Linked without libtool, because libtool gives -shared another meaning for programs.
bench_assent_cost_clock_so_LINK = $(CC) $(CFLAGS) $(LDFLAGS) -shared -o $@
