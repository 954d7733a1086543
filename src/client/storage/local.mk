# The runtime of <assent/storage.h>, which is part of libassent.
noinst_LTLIBRARIES += src/client/storage/libassent_storage.la
src_client_storage_libassent_storage_la_CXXFLAGS = $(hidden_cxxflags)
nodist_src_client_storage_libassent_storage_la_SOURCES = \
	src/client/storage/libassent_storage_la.parts.cc
EXTRA_src_client_storage_libassent_storage_la_SOURCES = \
	src/client/storage/functions.cc src/client/storage/functions.h \
	src/client/storage/jobs.h src/client/storage/output.h \
	src/client/storage/position.cc src/client/storage/position.h \
	src/client/storage/storage_api.cc \
	src/client/storage/store.cc src/client/storage/store.h \
	src/client/storage/store_directory.cc src/client/storage/store_directory.h \
	src/client/storage/stored_replica.cc src/client/storage/stored_replica.h
src_client_libassent_libassent_la_LIBADD += src/client/storage/libassent_storage.la
assentinclude_HEADERS += include/assent/storage.h include/assent/storage.hpp
