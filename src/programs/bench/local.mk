noinst_LIBRARIES += src/programs/bench/libassent_bench.a
bench_sources = \
	src/programs/bench/cpu.cc src/programs/bench/cpu.h \
	src/programs/bench/latency_stats.h \
	src/programs/bench/load.cc src/programs/bench/load.h \
	src/programs/bench/kv_target.cc src/programs/bench/kv_target.h \
	src/programs/bench/report.cc src/programs/bench/report.h \
	src/programs/bench/run.cc src/programs/bench/run.h \
	src/programs/bench/target.h
nodist_src_programs_bench_libassent_bench_a_SOURCES = src/programs/bench/libassent_bench_a.parts.cc
EXTRA_src_programs_bench_libassent_bench_a_SOURCES = $(bench_sources)

bin_PROGRAMS += src/programs/bench/assent-bench
src_programs_bench_assent_bench_SOURCES = src/programs/bench/main.cc
bench_libs = src/programs/bench/libassent_bench.a src/programs/assentctl/libassent_options.a \
	src/libassent/libassent_client.la src/kv/libassent_kvrequests.a src/net/libassent_net.a \
	src/net/libassent_channel.la src/wire/libassent_wire.a src/base/libassent_base.a \
	$(proto_libs) $(QB_LIBS) $(GNUTLS_LIBS)
src_programs_bench_assent_bench_LDADD = $(bench_libs)
