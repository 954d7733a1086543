# libassent-cpg, which provides the interface of libcpg on the public functions of libassent. See
# src/libassent/local.mk for the rules of -version-info.
cpg_sources = \
	src/base/event_fd.cc src/base/event_fd.h \
	src/cpg/cpg_api.cc src/cpg/cpg_error.h \
	src/cpg/delivery_queue.cc src/cpg/delivery_queue.h \
	src/cpg/event_translator.cc src/cpg/event_translator.h \
	src/cpg/participation.cc src/cpg/participation.h

lib_LTLIBRARIES += src/cpg/libassent-cpg.la
assentinclude_HEADERS += include/assent/cpg.h
src_cpg_libassent_cpg_la_CXXFLAGS = $(hidden_cxxflags)
src_cpg_libassent_cpg_la_LDFLAGS = $(AM_LDFLAGS) -version-info 1:0:0 \
	-Wl,--version-script=$(top_srcdir)/src/cpg/libassent-cpg.versions -Wl,-z,nodelete
# libtool does not learn of libassent, because it would link this library again during the
# installation, and would then refuse `make install prefix=DIRECTORY`. A program in this tree must
# therefore name both libraries.
src_cpg_libassent_cpg_la_LDFLAGS += -Wl,-rpath,'$$ORIGIN' \
	-Wl,--push-state,--no-as-needed,src/libassent/.libs/libassent.so,--pop-state
EXTRA_src_cpg_libassent_cpg_la_DEPENDENCIES = src/libassent/libassent.la \
	src/cpg/libassent-cpg.versions
EXTRA_DIST += src/cpg/libassent-cpg.versions
cpg_libraries = src/cpg/libassent-cpg.la src/libassent/libassent.la
nodist_src_cpg_libassent_cpg_la_SOURCES = src/cpg/libassent_cpg_la.parts.cc
EXTRA_src_cpg_libassent_cpg_la_SOURCES = $(cpg_sources)
pkgconfig_DATA += src/cpg/libassent-cpg.pc
