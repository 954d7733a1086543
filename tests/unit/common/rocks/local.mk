check_PROGRAMS += tests/unit/common/rocks/test_stores
tests_unit_common_rocks_test_stores_CPPFLAGS = $(etcd_cppflags)
tests_unit_common_rocks_test_stores_SOURCES = tests/unit/common/rocks/test_stores.cc
tests_unit_common_rocks_test_stores_LDADD = src/etcd/disk/libetcd_disk.a \
	src/etcd/store/libetcd_store.a $(kv_library) src/consensus/wire/libassent_wire.a \
	$(proto_libs) $(etcd_base_libs) $(GTEST_LIBS)
EXTRA_DIST += tests/support/small_volume.h
