# This library renders the status page and the metrics. It uses no sockets or threads.
noinst_LIBRARIES += src/admin/exporter/libassent_exporter.a
exporter_sources = \
	src/admin/exporter/charts.cc src/admin/exporter/charts.h \
	src/admin/exporter/cluster_diagram.cc src/admin/exporter/cluster_diagram.h \
	src/admin/exporter/fleet_page.cc src/admin/exporter/fleet_page.h \
	src/admin/exporter/history.cc src/admin/exporter/history.h \
	src/admin/exporter/html.h \
	src/admin/exporter/metrics.cc src/admin/exporter/metrics.h \
	src/admin/exporter/page.cc src/admin/exporter/page.h \
	src/admin/exporter/sample.h
nodist_src_admin_exporter_libassent_exporter_a_SOURCES = \
	src/admin/exporter/libassent_exporter_a.parts.cc
EXTRA_src_admin_exporter_libassent_exporter_a_SOURCES = $(exporter_sources)

sbin_PROGRAMS += src/admin/exporter/assent-exporter
exporter_program_sources = \
	src/admin/exporter/fleet_site.cc src/admin/exporter/fleet_site.h \
	src/admin/exporter/main.cc \
	src/admin/exporter/poller.cc src/admin/exporter/poller.h
nodist_src_admin_exporter_assent_exporter_SOURCES = src/admin/exporter/page_files.cc \
	src/admin/exporter/assent_exporter.parts.cc
EXTRA_src_admin_exporter_assent_exporter_SOURCES = $(exporter_program_sources)
src_admin_exporter_assent_exporter_LDADD = src/admin/exporter/libassent_exporter.a \
	$(settings_library) \
	src/admin/diagnosis/libassent_diagnosis.a $(status_library) src/common/http/libassent_http.a \
	src/arbiter/connection/libassent_arbiter_connection.a \
	src/client/libassent/libassent_client.la src/common/net/libassent_channel.la \
	src/common/base/libassent_base.a $(proto_libs) \
	$(MICROHTTPD_LIBS) $(QB_LIBS) $(GNUTLS_LIBS)

# -O1 compiles faster and is sufficient, because the exporter renders about one page per second.
src/admin/exporter/%.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)

# Embed the style sheet and the script in the program, so that it needs no files at run time.
src/admin/exporter/page_files.cc: $(top_srcdir)/src/admin/exporter/page.css \
		$(top_srcdir)/src/admin/exporter/page.js
	$(AM_V_GEN)$(MKDIR_P) $(@D) && { echo 'namespace assent::exporter {' && \
	    printf 'extern const char kPageCss[] = R"file(' && \
	    cat $(filter %.css,$^) && echo ')file";' && \
	    printf 'extern const char kPageJs[] = R"file(' && \
	    cat $(filter %.js,$^) && echo ')file";' && echo '}'; } >$@.new && mv $@.new $@
CLEANFILES += src/admin/exporter/page_files.cc
EXTRA_DIST += src/admin/exporter/page.css src/admin/exporter/page.js

# Alert rules for Prometheus and a dashboard for Grafana.
monitoringdir = $(pkgdatadir)/monitoring
dist_monitoring_DATA = integrations/monitoring/prometheus-alerts.yml \
	integrations/monitoring/grafana-dashboard.json
EXTRA_DIST += integrations/monitoring/prometheus-alerts-test.yml
