noinst_LIBRARIES += src/bench/libassent_bench.a
src_bench_libassent_bench_a_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(FMT_CFLAGS)
bench_sources = \
	src/bench/cpu.cc src/bench/cpu.h \
	src/bench/histogram.cc src/bench/histogram.h \
	src/bench/load.cc src/bench/load.h \
	src/bench/kv_target.cc src/bench/kv_target.h \
	src/bench/report.cc src/bench/report.h \
	src/bench/run.cc src/bench/run.h \
	src/bench/target.h
if SINGLE_FILES
src_bench_libassent_bench_a_SOURCES = $(bench_sources)
else
nodist_src_bench_libassent_bench_a_SOURCES = src/bench/libassent_bench_a.parts.cc
EXTRA_src_bench_libassent_bench_a_SOURCES = $(bench_sources)
endif

bin_PROGRAMS += src/bench/assent-bench
src_bench_assent_bench_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS)
src_bench_assent_bench_SOURCES = src/bench/main.cc
bench_needs = \
	src/bench/libassent_bench.a \
	src/ctl/libassent_options.a \
	src/lib/libassent_client.la \
	src/app/libassent_kvrequests.a \
	src/net/libassent_net.a src/net/libassent_channel.la \
	src/wire/libassent_wire.a \
	src/base/libassent_base.a \
	$(proto_libs) $(FMT_LIBS) $(QB_LIBS) $(GNUTLS_LIBS)
src_bench_assent_bench_LDADD = $(bench_needs)
