# libassent-sqlite, the storage for SQLite. It is a separate library, so that libassent does not
# depend on SQLite. src/client/cpg/local.mk explains how it is linked with libassent.
lib_LTLIBRARIES += src/client/sqlite/libassent-sqlite.la
assentinclude_HEADERS += include/assent/sqlite.h include/assent/sqlite.hpp
src_client_sqlite_libassent_sqlite_la_CXXFLAGS = $(hidden_cxxflags) $(SQLITE_CFLAGS)
src_client_sqlite_libassent_sqlite_la_LDFLAGS = $(AM_LDFLAGS) -version-info 1:0:0 \
	-Wl,--version-script=$(top_srcdir)/src/client/sqlite/libassent-sqlite.versions \
	-Wl,-rpath,'$$ORIGIN' \
	-Wl,--push-state,--no-as-needed,src/client/libassent/.libs/libassent.so,--pop-state
src_client_sqlite_libassent_sqlite_la_LIBADD = $(SQLITE_LIBS)
EXTRA_src_client_sqlite_libassent_sqlite_la_DEPENDENCIES = src/client/libassent/libassent.la \
	src/client/sqlite/libassent-sqlite.versions
EXTRA_DIST += src/client/sqlite/libassent-sqlite.versions
sqlite_libraries = src/client/sqlite/libassent-sqlite.la src/client/libassent/libassent.la \
	$(SQLITE_LIBS)
nodist_src_client_sqlite_libassent_sqlite_la_SOURCES = \
	src/client/sqlite/libassent_sqlite_la.parts.cc
EXTRA_src_client_sqlite_libassent_sqlite_la_SOURCES = \
	src/client/sqlite/connection.cc src/client/sqlite/connection.h \
	src/client/sqlite/frozen_database.cc src/client/sqlite/frozen_database.h \
	src/client/sqlite/open_database.cc src/client/sqlite/open_database.h \
	src/client/sqlite/sql_rules.cc src/client/sqlite/sql_rules.h \
	src/client/sqlite/sqlite_api.cc
pkgconfig_DATA += src/client/sqlite/libassent-sqlite.pc
