# The use of RocksDB that the kv store and assent-etcd have in common.
if WITH_ROCKSDB
noinst_LIBRARIES += src/common/rocks/libassent_rocks.a
rocks_sources = \
	src/common/rocks/compactor.cc src/common/rocks/compactor.h \
	src/common/rocks/errors.cc src/common/rocks/errors.h \
	src/common/rocks/layout.cc src/common/rocks/layout.h \
	src/common/rocks/options.cc src/common/rocks/options.h \
	src/common/rocks/pointer.h \
	src/common/rocks/retrying_files.cc src/common/rocks/retrying_files.h \
	src/common/rocks/space.cc src/common/rocks/space.h
nodist_src_common_rocks_libassent_rocks_a_SOURCES = src/common/rocks/libassent_rocks_a.parts.cc
EXTRA_src_common_rocks_libassent_rocks_a_SOURCES = $(rocks_sources)
endif
