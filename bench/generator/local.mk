noinst_LIBRARIES += bench/generator/libassent_bench.a
bench_sources = \
	bench/generator/cpu.cc bench/generator/cpu.h \
	bench/generator/latency_stats.h \
	bench/generator/load.cc bench/generator/load.h \
	bench/generator/kv_target.cc bench/generator/kv_target.h \
	bench/generator/report.cc bench/generator/report.h \
	bench/generator/run.cc bench/generator/run.h \
	bench/generator/target.h
nodist_bench_generator_libassent_bench_a_SOURCES = bench/generator/libassent_bench_a.parts.cc
EXTRA_bench_generator_libassent_bench_a_SOURCES = $(bench_sources)

bin_PROGRAMS += bench/generator/assent-bench
bench_generator_assent_bench_SOURCES = bench/generator/main.cc
bench_libs = bench/generator/libassent_bench.a src/admin/assentctl/libassent_options.a \
	src/client/libassent/libassent_client.la src/common/codec/libassent_codec.a \
	src/common/net/libassent_net.a src/common/net/libassent_channel.la \
	src/consensus/wire/libassent_wire.a src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) \
	$(GNUTLS_LIBS)
bench_generator_assent_bench_LDADD = $(bench_libs)

if WITH_TESTS
check_PROGRAMS += bench/generator/test_bench
bench_generator_test_bench_SOURCES = bench/generator/test_bench.cc
bench_generator_test_bench_LDADD = $(bench_libs) $(GTEST_LIBS)
endif
