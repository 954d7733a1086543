# What assent is measured beside: make bench-peers
bench_programs = tests/peers/arbiter-load
EXTRA_DIST += tests/peers/arbiter tests/peers/bench tests/peers/growth tests/peers/kills tests/peers/large-store tests/peers/locks tests/peers/two-builds tests/peers/qnetd tests/peers/strangers tests/peers/loads.py tests/peers/systems.py tests/peers/plot.py
EXTRA_DIST += tests/peers/etcd_package.py tests/peers/report.py tests/peers/rounds.py \
	tests/peers/test_bench.py
script_tests += tests/peers/test_bench.py
if HAVE_PEERS
EXTRA_PROGRAMS += tests/peers/peer-load
bench_programs += tests/peers/peer-load
tests_peers_peer_load_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(PEERS_CFLAGS) $(GNUTLS_CFLAGS)
tests_peers_peer_load_SOURCES = tests/peers/main.cc \
	tests/peers/connection.cc tests/peers/connection.h \
	tests/peers/tls_client.cc tests/peers/tls_client.h \
	tests/peers/etcd.cc tests/peers/floor.cc tests/peers/peers.h tests/peers/redis.cc tests/peers/zookeeper.cc
tests_peers_peer_load_LDADD = $(bench_needs) $(PEERS_LIBS) $(kv_needs)
endif

# One arbiter for thousands of clusters: make bench-arbiter
EXTRA_PROGRAMS += tests/peers/arbiter-load
tests_peers_arbiter_load_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(QB_CFLAGS)
tests_peers_arbiter_load_SOURCES = tests/peers/arbiter_load.cc src/bench/cpu.cc src/bench/cpu.h
tests_peers_arbiter_load_LDADD = $(arbiter_needs)

bench-arbiter: src/arbiter/assent-arbiterd tests/peers/arbiter-load
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/peers/arbiter $(BENCH_FLAGS)

bench-programs: $(bench_programs)
bench-peers: all bench-programs
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/peers/bench $(BENCH_FLAGS)
bench-locks: all bench-programs
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/peers/locks $(BENCH_FLAGS)

# Instructions, system calls and syncs per request: make bench-cost
EXTRA_DIST += tests/peers/cost
noinst_PROGRAMS += tests/peers/assent-cost-clock.so
tests_peers_assent_cost_clock_so_SOURCES = tests/peers/cost_clock.c
tests_peers_assent_cost_clock_so_CFLAGS = -std=c11 -D_GNU_SOURCE -Wall -Wextra $(ASSENT_CFLAGS) \
	-fPIC
# Linked without libtool, because libtool gives -shared another meaning for programs.
tests_peers_assent_cost_clock_so_LINK = $(CC) $(CFLAGS) $(LDFLAGS) -shared -o $@

bench-cost: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/peers/cost $(BENCH_FLAGS)
