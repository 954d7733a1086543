# libassent-cpg, which provides the interface of libcpg on the public functions of libassent. See
# src/client/libassent/local.mk for the rules of -version-info.
cpg_sources = \
	src/common/base/event_fd.cc src/common/base/event_fd.h \
	src/client/cpg/acknowledgements.cc src/client/cpg/acknowledgements.h \
	src/client/cpg/cpg_api.cc src/client/cpg/cpg_error.h \
	src/client/cpg/daemon_queries.cc src/client/cpg/daemon_queries.h \
	src/client/cpg/delivery_queue.cc src/client/cpg/delivery_queue.h \
	src/client/cpg/event_translator.cc src/client/cpg/event_translator.h \
	src/client/cpg/participation.cc src/client/cpg/participation.h

lib_LTLIBRARIES += src/client/cpg/libassent-cpg.la
assentinclude_HEADERS += include/assent/cpg.h
src_client_cpg_libassent_cpg_la_CXXFLAGS = $(hidden_cxxflags)
src_client_cpg_libassent_cpg_la_LDFLAGS = $(AM_LDFLAGS) -version-info 2:0:1 \
	-Wl,--version-script=$(top_srcdir)/src/client/cpg/libassent-cpg.versions -Wl,-z,nodelete
# libtool does not learn of libassent, because it would link this library again during the
# installation, and would then refuse `make install prefix=DIRECTORY`. A program in this tree must
# therefore name both libraries.
src_client_cpg_libassent_cpg_la_LDFLAGS += -Wl,-rpath,'$$ORIGIN' \
	-Wl,--push-state,--no-as-needed,src/client/libassent/.libs/libassent.so,--pop-state
EXTRA_src_client_cpg_libassent_cpg_la_DEPENDENCIES = src/client/libassent/libassent.la \
	src/client/cpg/libassent-cpg.versions
EXTRA_DIST += src/client/cpg/libassent-cpg.versions
cpg_libraries = src/client/cpg/libassent-cpg.la src/client/libassent/libassent.la
nodist_src_client_cpg_libassent_cpg_la_SOURCES = src/client/cpg/libassent_cpg_la.parts.cc
EXTRA_src_client_cpg_libassent_cpg_la_SOURCES = $(cpg_sources)
pkgconfig_DATA += src/client/cpg/libassent-cpg.pc
