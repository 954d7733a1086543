# From a status to the page and the metrics: no socket, no thread.
noinst_LIBRARIES += src/exporter/libassent_exporter.a
src_exporter_libassent_exporter_a_CPPFLAGS = $(AM_CPPFLAGS) $(FMT_CFLAGS)
exporter_sources = \
	src/exporter/charts.cc src/exporter/charts.h \
	src/exporter/diagnosis.cc src/exporter/diagnosis.h \
	src/exporter/drawing.cc src/exporter/drawing.h \
	src/exporter/history.cc src/exporter/history.h \
	src/exporter/html.h \
	src/exporter/metrics.cc src/exporter/metrics.h \
	src/exporter/page.cc src/exporter/page.h \
	src/exporter/sample.cc src/exporter/sample.h \
	src/exporter/wording.cc src/exporter/wording.h
if SINGLE_FILES
src_exporter_libassent_exporter_a_SOURCES = $(exporter_sources)
else
nodist_src_exporter_libassent_exporter_a_SOURCES = src/exporter/libassent_exporter_a.parts.cc
EXTRA_src_exporter_libassent_exporter_a_SOURCES = $(exporter_sources)
endif

sbin_PROGRAMS += src/exporter/assent-exporter
src_exporter_assent_exporter_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(GNUTLS_CFLAGS) $(MICROHTTPD_CFLAGS)
exporter_program_sources = \
	src/exporter/http_server.cc src/exporter/http_server.h \
	src/exporter/main.cc \
	src/exporter/poller.cc src/exporter/poller.h
nodist_src_exporter_assent_exporter_SOURCES = src/exporter/page_files.cc
if SINGLE_FILES
src_exporter_assent_exporter_SOURCES = $(exporter_program_sources)
else
nodist_src_exporter_assent_exporter_SOURCES += src/exporter/assent_exporter.parts.cc
EXTRA_src_exporter_assent_exporter_SOURCES = $(exporter_program_sources)
endif
src_exporter_assent_exporter_LDADD = \
	src/exporter/libassent_exporter.a \
	src/lib/libassent_client.la \
	src/net/libassent_channel.la \
	src/base/libassent_base.a \
	proto/libclient.la proto/libkv.la $(PROTOBUF_LIBS) $(MICROHTTPD_LIBS) $(FMT_LIBS) $(QB_LIBS) $(GNUTLS_LIBS)

# It has a page a second to make, and is compiled quicker so.
src/exporter/%.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)

# Style and script are inside the program: it opens no file.
src/exporter/page_files.cc: $(top_srcdir)/src/exporter/page.css $(top_srcdir)/src/exporter/page.js
	$(AM_V_GEN)$(MKDIR_P) $(@D) && { echo 'namespace assent::exporter {' && \
	    printf 'extern const char kPageCss[] = R"file(' && cat $(filter %.css,$^) && echo ')file";' && \
	    printf 'extern const char kPageJs[] = R"file(' && cat $(filter %.js,$^) && echo ')file";' && echo '}'; } >$@.new && mv $@.new $@
CLEANFILES += src/exporter/page_files.cc
EXTRA_DIST += src/exporter/page.css src/exporter/page.js

# For Prometheus and Grafana.
monitoringdir = $(pkgdatadir)/monitoring
dist_monitoring_DATA = contrib/prometheus-alerts.yml contrib/grafana-dashboard.json
EXTRA_DIST += contrib/prometheus-alerts-test.yml
