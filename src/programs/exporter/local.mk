# This library renders the status page and the metrics. It uses no sockets or threads.
noinst_LIBRARIES += src/programs/exporter/libassent_exporter.a
exporter_sources = \
	src/programs/exporter/charts.cc src/programs/exporter/charts.h \
	src/programs/exporter/diagnosis.cc src/programs/exporter/diagnosis.h \
	src/programs/exporter/cluster_diagram.cc src/programs/exporter/cluster_diagram.h \
	src/programs/exporter/history.cc src/programs/exporter/history.h \
	src/programs/exporter/html.h \
	src/programs/exporter/metrics.cc src/programs/exporter/metrics.h \
	src/programs/exporter/page.cc src/programs/exporter/page.h \
	src/programs/exporter/sample.h
nodist_src_programs_exporter_libassent_exporter_a_SOURCES = \
	src/programs/exporter/libassent_exporter_a.parts.cc
EXTRA_src_programs_exporter_libassent_exporter_a_SOURCES = $(exporter_sources)

sbin_PROGRAMS += src/programs/exporter/assent-exporter
exporter_program_sources = \
	src/programs/exporter/main.cc \
	src/programs/exporter/poller.cc src/programs/exporter/poller.h
nodist_src_programs_exporter_assent_exporter_SOURCES = src/programs/exporter/page_files.cc \
	src/programs/exporter/assent_exporter.parts.cc
EXTRA_src_programs_exporter_assent_exporter_SOURCES = $(exporter_program_sources)
src_programs_exporter_assent_exporter_LDADD = src/programs/exporter/libassent_exporter.a \
	src/diagnosis/libassent_diagnosis.a $(status_library) src/http/libassent_http.a \
	src/libassent/libassent_client.la src/net/libassent_channel.la src/base/libassent_base.a \
	proto/libclient.la proto/libkv.la $(PROTOBUF_LIBS) $(MICROHTTPD_LIBS) $(QB_LIBS) $(GNUTLS_LIBS)

# -O1 compiles faster and is sufficient, because the exporter renders about one page per second.
src/programs/exporter/%.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)

# Embed the style sheet and the script in the program, so that it needs no files at run time.
src/programs/exporter/page_files.cc: $(top_srcdir)/src/programs/exporter/page.css \
		$(top_srcdir)/src/programs/exporter/page.js
	$(AM_V_GEN)$(MKDIR_P) $(@D) && { echo 'namespace assent::exporter {' && \
	    printf 'extern const char kPageCss[] = R"file(' && \
	    cat $(filter %.css,$^) && echo ')file";' && \
	    printf 'extern const char kPageJs[] = R"file(' && \
	    cat $(filter %.js,$^) && echo ')file";' && echo '}'; } >$@.new && mv $@.new $@
CLEANFILES += src/programs/exporter/page_files.cc
EXTRA_DIST += src/programs/exporter/page.css src/programs/exporter/page.js

# Alert rules for Prometheus and a dashboard for Grafana.
monitoringdir = $(pkgdatadir)/monitoring
dist_monitoring_DATA = integrations/monitoring/prometheus-alerts.yml \
	integrations/monitoring/grafana-dashboard.json
EXTRA_DIST += integrations/monitoring/prometheus-alerts-test.yml
