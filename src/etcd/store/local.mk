noinst_LIBRARIES += src/etcd/store/libetcd_store.a
src_etcd_store_libetcd_store_a_CPPFLAGS = $(etcd_cppflags)
etcd_store_sources = \
	src/etcd/store/auth_table.cc \
	src/etcd/store/auth_table.h \
	src/etcd/store/checksum.cc \
	src/etcd/store/checksum.h \
	src/etcd/store/event_log.cc \
	src/etcd/store/event_log.h \
	src/etcd/store/executor.cc \
	src/etcd/store/executor.h \
	src/etcd/store/format_check.h \
	src/etcd/store/key_index.cc \
	src/etcd/store/key_index.h \
	src/etcd/store/lease_table.cc \
	src/etcd/store/lease_table.h \
	src/etcd/store/permissions.cc \
	src/etcd/store/permissions.h \
	src/etcd/store/position.h \
	src/etcd/store/record.h \
	src/etcd/store/revisions.h \
	src/etcd/store/snapshot_encoder.cc \
	src/etcd/store/snapshot_encoder.h \
	src/etcd/store/status.h \
	src/etcd/store/store.cc \
	src/etcd/store/store.h \
	src/etcd/store/store_data.cc \
	src/etcd/store/store_data.h \
	src/etcd/store/validation.cc \
	src/etcd/store/validation.h \
	src/etcd/store/values.cc \
	src/etcd/store/values.h \
	src/etcd/store/view.cc \
	src/etcd/store/view.h \
	src/etcd/store/work_meter.h
nodist_src_etcd_store_libetcd_store_a_SOURCES = src/etcd/store/libetcd_store_a.parts.cc
EXTRA_src_etcd_store_libetcd_store_a_SOURCES = $(etcd_store_sources)
