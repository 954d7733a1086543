noinst_LIBRARIES += src/etcd/disk/libetcd_disk.a
src_etcd_disk_libetcd_disk_a_CPPFLAGS = $(etcd_cppflags)
etcd_disk_sources = \
	src/etcd/disk/abort_scope.cc \
	src/etcd/disk/abort_scope.h \
	src/etcd/disk/database.cc \
	src/etcd/disk/database.h \
	src/etcd/disk/database_files.cc \
	src/etcd/disk/database_files.h \
	src/etcd/disk/snapshot.cc \
	src/etcd/disk/snapshot.h
nodist_src_etcd_disk_libetcd_disk_a_SOURCES = src/etcd/disk/libetcd_disk_a.parts.cc
EXTRA_src_etcd_disk_libetcd_disk_a_SOURCES = $(etcd_disk_sources)
