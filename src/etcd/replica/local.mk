noinst_LIBRARIES += src/etcd/replica/libetcd_replica.a
src_etcd_replica_libetcd_replica_a_CPPFLAGS = $(etcd_cppflags)
etcd_replica_sources = \
	src/etcd/replica/attached_replica.cc \
	src/etcd/replica/attached_replica.h \
	src/etcd/replica/cluster_status.cc \
	src/etcd/replica/cluster_status.h \
	src/etcd/replica/entries.cc \
	src/etcd/replica/entries.h \
	src/etcd/replica/handle.h \
	src/etcd/replica/lease_deadlines.h \
	src/etcd/replica/lease_queries.cc \
	src/etcd/replica/lease_queries.h \
	src/etcd/replica/local_node.h \
	src/etcd/replica/maintenance.cc \
	src/etcd/replica/maintenance.h \
	src/etcd/replica/read_barrier.cc \
	src/etcd/replica/read_barrier.h \
	src/etcd/replica/replica.h \
	src/etcd/replica/state_machine.cc \
	src/etcd/replica/state_machine.h \
	src/etcd/replica/storage.cc \
	src/etcd/replica/storage.h \
	src/etcd/replica/write_batcher.cc \
	src/etcd/replica/write_batcher.h
nodist_src_etcd_replica_libetcd_replica_a_SOURCES = src/etcd/replica/libetcd_replica_a.parts.cc
EXTRA_src_etcd_replica_libetcd_replica_a_SOURCES = $(etcd_replica_sources)
