check_PROGRAMS += tests/unit/test_etcd_disk
tests_unit_test_etcd_disk_CPPFLAGS = $(etcd_cppflags)
tests_unit_test_etcd_disk_SOURCES = tests/unit/test_etcd_disk.cc
tests_unit_test_etcd_disk_LDADD = src/etcd/disk/libetcd_disk.a src/etcd/store/libetcd_store.a \
	$(etcd_base_libs) $(GTEST_LIBS)
