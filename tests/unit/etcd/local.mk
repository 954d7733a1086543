check_PROGRAMS += tests/unit/etcd/test_etcd_store
tests_unit_etcd_test_etcd_store_CPPFLAGS = $(etcd_cppflags)
tests_unit_etcd_test_etcd_store_SOURCES = tests/unit/etcd/test_etcd_store.cc
tests_unit_etcd_test_etcd_store_LDADD = src/etcd/store/libetcd_store.a $(etcd_base_libs) \
	$(GTEST_LIBS)

check_PROGRAMS += tests/unit/etcd/test_etcd_replica
tests_unit_etcd_test_etcd_replica_CPPFLAGS = $(etcd_cppflags)
tests_unit_etcd_test_etcd_replica_SOURCES = tests/unit/etcd/test_etcd_replica.cc
tests_unit_etcd_test_etcd_replica_LDADD = src/etcd/replica/libetcd_replica.a $(status_library) \
	src/etcd/disk/libetcd_disk.a src/common/rocks/libassent_rocks.a \
	src/etcd/store/libetcd_store.a $(etcd_base_libs) src/client/libassent/libassent.la $(GTEST_LIBS)

check_PROGRAMS += tests/unit/etcd/test_etcd_http
tests_unit_etcd_test_etcd_http_CPPFLAGS = $(etcd_cppflags)
tests_unit_etcd_test_etcd_http_SOURCES = tests/unit/etcd/test_etcd_http.cc
tests_unit_etcd_test_etcd_http_LDADD = src/etcd/http/libetcd_http.a $(etcd_base_libs) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/etcd/test_etcd_api
tests_unit_etcd_test_etcd_api_CPPFLAGS = $(etcd_cppflags)
tests_unit_etcd_test_etcd_api_SOURCES = tests/unit/etcd/test_etcd_api.cc
tests_unit_etcd_test_etcd_api_LDADD = src/etcd/api/libetcd_api.a src/etcd/store/libetcd_store.a \
	$(etcd_base_libs) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/etcd/test_etcd_disk
tests_unit_etcd_test_etcd_disk_CPPFLAGS = $(etcd_cppflags)
tests_unit_etcd_test_etcd_disk_SOURCES = tests/unit/etcd/test_etcd_disk.cc
tests_unit_etcd_test_etcd_disk_LDADD = src/etcd/disk/libetcd_disk.a src/etcd/store/libetcd_store.a \
	src/common/rocks/libassent_rocks.a $(etcd_base_libs) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/etcd/test_etcd_watch
tests_unit_etcd_test_etcd_watch_CPPFLAGS = $(etcd_cppflags)
tests_unit_etcd_test_etcd_watch_SOURCES = tests/unit/etcd/test_etcd_watch.cc
tests_unit_etcd_test_etcd_watch_LDADD = src/etcd/api/libetcd_api.a src/etcd/store/libetcd_store.a \
	$(etcd_base_libs) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/etcd/test_etcd_dump
tests_unit_etcd_test_etcd_dump_CPPFLAGS = $(etcd_cppflags)
tests_unit_etcd_test_etcd_dump_SOURCES = tests/unit/etcd/test_etcd_dump.cc
tests_unit_etcd_test_etcd_dump_LDADD = $(etcd_dump_libs) $(GTEST_LIBS)

check_PROGRAMS += tests/unit/etcd/test_etcd_program
tests_unit_etcd_test_etcd_program_CPPFLAGS = $(etcd_cppflags)
tests_unit_etcd_test_etcd_program_SOURCES = tests/unit/etcd/test_etcd_program.cc
tests_unit_etcd_test_etcd_program_LDADD = src/etcd/program/libetcd_program.a $(settings_library) \
	src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(GTEST_LIBS)
