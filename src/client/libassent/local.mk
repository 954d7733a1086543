# The client role, which libassent, assentctl and assent-bench share.
client_sources = \
	src/client/libassent/claims.cc src/client/libassent/claims.h \
	src/client/libassent/client.cc src/client/libassent/client.h \
	src/client/libassent/holder.cc src/client/libassent/holder.h \
	src/client/libassent/events.h \
	src/client/libassent/member_views.h \
	src/client/libassent/membership.cc src/client/libassent/membership.h \
	src/client/libassent/addresses.h \
	src/client/libassent/happy_eyeballs.cc src/client/libassent/happy_eyeballs.h \
	src/client/libassent/borrowed_reactor.h src/client/libassent/sentinel_file.h \
	src/client/libassent/reactor.cc src/client/libassent/reactor.h \
	src/client/libassent/client_requests.cc src/client/libassent/client_requests.h \
	src/client/libassent/daemon_session.cc src/client/libassent/daemon_session.h \
	src/client/libassent/subscriptions.cc src/client/libassent/subscriptions.h \
	src/client/libassent/watch_position.h

noinst_LTLIBRARIES += src/client/libassent/libassent_client.la
src_client_libassent_libassent_client_la_CXXFLAGS = $(hidden_cxxflags)
nodist_src_client_libassent_libassent_client_la_SOURCES = \
	src/client/libassent/libassent_client_la.parts.cc
EXTRA_src_client_libassent_libassent_client_la_SOURCES = $(client_sources)

# ---- libassent, the C library. It exports only the functions of the public headers.
#
# Update -version-info CURRENT:REVISION:AGE for each release; tests/abi records the current ABI.
# runtime.h and machine.h do not count, because libassent.versions has a separate rule for them.
# - If a function or field was added, increment CURRENT and AGE, and set REVISION to 0.
# - If one was removed or changed, increment CURRENT, set AGE and REVISION to 0, and add a node to
#   libassent.versions.
# - Otherwise, increment REVISION.
#
# The library is linked with nodelete because a resolver thread may still be running when the
# program calls dlclose().
lib_LTLIBRARIES += src/client/libassent/libassent.la
assentincludedir = $(includedir)/assent
assentinclude_HEADERS = include/assent/assent.h include/assent/assent.hpp \
	include/assent/causes.h include/assent/machine.h include/assent/runtime.h
src_client_libassent_libassent_la_CXXFLAGS = $(hidden_cxxflags)
src_client_libassent_libassent_la_LDFLAGS = $(AM_LDFLAGS) -version-info 7:0:6 \
	-Wl,--version-script=$(top_srcdir)/src/client/libassent/libassent.versions -Wl,-z,nodelete
src_client_libassent_libassent_la_LIBADD = src/client/libassent/libassent_client.la \
	src/common/net/libassent_channel.la proto/libclient.la proto/libkv.la $(PROTOBUF_LIBS) \
	$(GNUTLS_LIBS)
libassent_sources = \
	src/client/libassent/dispatcher.h \
	src/common/base/clock.cc src/common/base/clock.h \
	src/common/base/event_fd.cc src/common/base/event_fd.h \
	src/common/base/service_manager.cc src/common/base/service_manager.h \
	src/common/base/users.cc src/common/base/users.h \
	src/client/libassent/assent.cc src/client/libassent/assent_kv.cc src/client/libassent/calls.h \
	src/client/libassent/assent_members.cc src/client/libassent/errors.h \
	src/client/libassent/application_role.cc src/client/libassent/application_role.h \
	src/client/libassent/handle.cc src/client/libassent/handle.h \
	src/client/libassent/locks.cc src/client/libassent/locks.h \
	src/client/libassent/store_requests.cc src/client/libassent/store_requests.h \
	src/client/libassent/progress_writer.h \
	src/client/libassent/application_snapshots.cc src/client/libassent/application_snapshots.h
src_client_libassent_libassent_la_SOURCES = $(version_sources)
nodist_src_client_libassent_libassent_la_SOURCES = src/client/libassent/libassent_la.parts.cc
EXTRA_src_client_libassent_libassent_la_SOURCES = $(libassent_sources)
EXTRA_src_client_libassent_libassent_la_DEPENDENCIES = src/client/libassent/libassent.versions
EXTRA_DIST += src/client/libassent/libassent.versions

pkgconfigdir = $(libdir)/pkgconfig
pkgconfig_DATA = src/client/libassent/libassent.pc
