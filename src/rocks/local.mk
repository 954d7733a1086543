# The use of RocksDB that the kv store and assent-etcd have in common.
if WITH_ROCKSDB
noinst_LIBRARIES += src/rocks/libassent_rocks.a
rocks_sources = \
	src/rocks/compactor.cc src/rocks/compactor.h \
	src/rocks/errors.cc src/rocks/errors.h \
	src/rocks/layout.cc src/rocks/layout.h \
	src/rocks/options.cc src/rocks/options.h \
	src/rocks/pointer.h \
	src/rocks/retrying_files.cc src/rocks/retrying_files.h \
	src/rocks/space.cc src/rocks/space.h
nodist_src_rocks_libassent_rocks_a_SOURCES = src/rocks/libassent_rocks_a.parts.cc
EXTRA_src_rocks_libassent_rocks_a_SOURCES = $(rocks_sources)
endif
