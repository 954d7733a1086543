check_PROGRAMS += tests/unit/test_etcd_replica
tests_unit_test_etcd_replica_CPPFLAGS = $(etcd_cppflags)
tests_unit_test_etcd_replica_SOURCES = tests/unit/test_etcd_replica.cc
tests_unit_test_etcd_replica_LDADD = \
	src/etcd/replica/libetcd_replica.a \
	src/etcd/disk/libetcd_disk.a \
	src/etcd/store/libetcd_store.a \
	$(etcd_base_libs) src/libassent/libassent.la $(GTEST_LIBS)
