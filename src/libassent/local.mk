# The client role, which libassent, assentctl and assent-bench share.
client_sources = \
	src/libassent/claims.cc src/libassent/claims.h \
	src/libassent/client.cc src/libassent/client.h \
	src/libassent/holder.cc src/libassent/holder.h \
	src/libassent/events.h \
	src/libassent/member_views.h \
	src/libassent/membership.cc src/libassent/membership.h \
	src/libassent/addresses.h src/libassent/keepalive.h \
	src/libassent/happy_eyeballs.cc src/libassent/happy_eyeballs.h \
	src/libassent/borrowed_reactor.h src/libassent/sentinel_file.h \
	src/libassent/reactor.cc src/libassent/reactor.h \
	src/libassent/client_requests.cc src/libassent/client_requests.h \
	src/libassent/daemon_session.cc src/libassent/daemon_session.h \
	src/libassent/subscriptions.cc src/libassent/subscriptions.h \
	src/libassent/watch_position.h

noinst_LTLIBRARIES += src/libassent/libassent_client.la
src_libassent_libassent_client_la_CXXFLAGS = $(hidden_cxxflags)
nodist_src_libassent_libassent_client_la_SOURCES = src/libassent/libassent_client_la.parts.cc
EXTRA_src_libassent_libassent_client_la_SOURCES = $(client_sources)

# ---- libassent, the C library. It exports only the functions in assent.h, runtime.h and machine.h.
#
# Update -version-info CURRENT:REVISION:AGE for each release; tests/abi records the current ABI.
# Only assent.h counts here, because libassent.versions has a separate rule for the other two.
# - If a function or field was added, increment CURRENT and AGE, and set REVISION to 0.
# - If one was removed or changed, increment CURRENT, set AGE and REVISION to 0, and add a node to
#   libassent.versions.
# - Otherwise, increment REVISION.
#
# The library is linked with nodelete because a resolver thread may still be running when the
# program calls dlclose().
lib_LTLIBRARIES += src/libassent/libassent.la
assentincludedir = $(includedir)/assent
assentinclude_HEADERS = include/assent/assent.h include/assent/assent.hpp \
	include/assent/causes.h include/assent/machine.h include/assent/runtime.h
src_libassent_libassent_la_CXXFLAGS = $(hidden_cxxflags)
src_libassent_libassent_la_LDFLAGS = $(AM_LDFLAGS) -version-info 6:0:5 \
	-Wl,--version-script=$(top_srcdir)/src/libassent/libassent.versions -Wl,-z,nodelete
src_libassent_libassent_la_LIBADD = src/machine/libassent_machine.la \
	src/schema/libassent_schema.la src/libassent/libassent_client.la src/net/libassent_channel.la \
	proto/libclient.la proto/libkv.la proto/libmachine.la $(PROTOBUF_LIBS) $(GNUTLS_LIBS)
libassent_sources = \
	src/base/clock.cc src/base/clock.h \
	src/base/event_fd.cc src/base/event_fd.h \
	src/base/service_manager.cc src/base/service_manager.h \
	src/base/users.cc src/base/users.h \
	src/libassent/assent.cc src/libassent/assent_kv.cc src/libassent/calls.h \
	src/libassent/assent_members.cc src/libassent/errors.h \
	src/libassent/application_role.cc src/libassent/application_role.h \
	src/libassent/handle.cc src/libassent/handle.h \
	src/libassent/lease_reader.cc src/libassent/lease_reader.h \
	src/libassent/progress_writer.h \
	src/libassent/application_snapshots.cc src/libassent/application_snapshots.h
src_libassent_libassent_la_SOURCES = $(version_sources)
nodist_src_libassent_libassent_la_SOURCES = src/libassent/libassent_la.parts.cc
EXTRA_src_libassent_libassent_la_SOURCES = $(libassent_sources)
EXTRA_src_libassent_libassent_la_DEPENDENCIES = src/libassent/libassent.versions
EXTRA_DIST += src/libassent/libassent.versions

pkgconfigdir = $(libdir)/pkgconfig
pkgconfig_DATA = src/libassent/libassent.pc
