# The client role, for libassent, assentctl and assent-bench.
client_sources = \
	src/lib/claims.cc src/lib/claims.h \
	src/lib/client.cc src/lib/client.h \
	src/lib/holder.cc src/lib/holder.h \
	src/lib/events.h \
	src/lib/places.h src/lib/pulse.h \
	src/lib/race.cc src/lib/race.h \
	src/lib/own_pipe.h \
	src/lib/reactor.cc src/lib/reactor.h \
	src/lib/client_requests.cc src/lib/client_requests.h \
	src/lib/daemon_session.cc src/lib/daemon_session.h \
	src/lib/subscriptions.cc src/lib/subscriptions.h \
	src/lib/watch_position.h

noinst_LTLIBRARIES += src/lib/libassent_client.la
src_lib_libassent_client_la_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(GNUTLS_CFLAGS)
src_lib_libassent_client_la_CXXFLAGS = $(hidden_cxxflags)
if SINGLE_FILES
src_lib_libassent_client_la_SOURCES = $(client_sources)
else
nodist_src_lib_libassent_client_la_SOURCES = src/lib/libassent_client_la.parts.cc
EXTRA_src_lib_libassent_client_la_SOURCES = $(client_sources)
endif

# ---- libassent, the C library. Its interface is include/assent/assent.h and nothing else.
# -version-info CURRENT:REVISION:AGE. A function or field added: CURRENT and AGE up by 1, REVISION 0. One removed or changed:
# CURRENT up, AGE and REVISION 0, and a new node in libassent.versions. Else REVISION up. tests/abi knows what there is.
# A thread of its own may be looking a name up when a program closes it: nodelete.
lib_LTLIBRARIES += src/lib/libassent.la
assentincludedir = $(includedir)/assent
assentinclude_HEADERS = include/assent/assent.h include/assent/assent.hpp
src_lib_libassent_la_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(GNUTLS_CFLAGS)
src_lib_libassent_la_CXXFLAGS = $(hidden_cxxflags)
src_lib_libassent_la_LDFLAGS = $(AM_LDFLAGS) -version-info 5:0:4 \
	-Wl,--version-script=$(top_srcdir)/src/lib/libassent.versions -Wl,-z,nodelete
src_lib_libassent_la_LIBADD = src/lib/libassent_client.la src/net/libassent_channel.la proto/libclient.la proto/libkv.la $(PROTOBUF_LIBS) $(GNUTLS_LIBS)
libassent_sources = \
	src/base/clock.cc src/base/clock.h \
	src/base/event_fd.cc src/base/event_fd.h \
	src/lib/assent.cc src/lib/assent_kv.cc src/lib/calls.h \
	src/lib/attached.cc src/lib/attached.h \
	src/lib/handle.cc src/lib/handle.h \
	src/lib/application_snapshots.cc src/lib/application_snapshots.h
if SINGLE_FILES
src_lib_libassent_la_SOURCES = $(version_sources) $(libassent_sources)
else
src_lib_libassent_la_SOURCES = $(version_sources)
nodist_src_lib_libassent_la_SOURCES = src/lib/libassent_la.parts.cc
EXTRA_src_lib_libassent_la_SOURCES = $(libassent_sources)
endif
EXTRA_src_lib_libassent_la_DEPENDENCIES = src/lib/libassent.versions
EXTRA_DIST += src/lib/libassent.versions

pkgconfigdir = $(libdir)/pkgconfig
pkgconfig_DATA = src/lib/libassent.pc
