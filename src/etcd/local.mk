# The libraries of assent-etcd, lowest first. doc/internals/etcd.md describes them.
etcd_cppflags = $(AM_CPPFLAGS) $(ETCD_CFLAGS) $(ROCKSDB_CFLAGS)

# These messages need the full protobuf runtime, because the JSON gateway uses reflection.
noinst_LIBRARIES += proto/libetcd.a
nodist_proto_libetcd_a_SOURCES = proto/etcd.pb.cc proto/etcd_store.pb.cc
proto_libetcd_a_CPPFLAGS = $(etcd_cppflags)
proto_libetcd_a_CXXFLAGS = $(AM_CXXFLAGS) -w

include src/etcd/store/local.mk
include src/etcd/disk/local.mk
include src/etcd/rpc/local.mk
include src/etcd/http/local.mk
include src/etcd/replica/local.mk
include src/etcd/api/local.mk
include src/etcd/program/local.mk

# The libraries that every program links after the layers that it uses.
etcd_base_libs = proto/libetcd.a src/common/base/libassent_base.a $(ETCD_LIBS) $(GNUTLS_LIBS) \
	$(ROCKSDB_LIBS) $(QB_LIBS)
