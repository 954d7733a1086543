noinst_LIBRARIES += src/etcd/api/libetcd_api.a
src_etcd_api_libetcd_api_a_CPPFLAGS = $(etcd_cppflags)
etcd_api_sources = \
	src/etcd/api/access_control.cc \
	src/etcd/api/access_control.h \
	src/etcd/api/auth_service.cc \
	src/etcd/api/auth_service.h \
	src/etcd/api/call_runner.cc \
	src/etcd/api/call_runner.h \
	src/etcd/api/chunk_encoder.cc \
	src/etcd/api/chunk_encoder.h \
	src/etcd/api/compacted_events.h \
	src/etcd/api/etcd_service.cc \
	src/etcd/api/etcd_service.h \
	src/etcd/api/fair_queue.h \
	src/etcd/api/fair_share.h \
	src/etcd/api/header.h \
	src/etcd/api/health.cc \
	src/etcd/api/health.h \
	src/etcd/api/lock_service.cc \
	src/etcd/api/lock_service.h \
	src/etcd/api/maintenance_service.cc \
	src/etcd/api/maintenance_service.h \
	src/etcd/api/metrics.cc \
	src/etcd/api/metrics.h \
	src/etcd/api/passwords.cc \
	src/etcd/api/passwords.h \
	src/etcd/api/range_response.cc \
	src/etcd/api/range_response.h \
	src/etcd/api/response_streamer.cc \
	src/etcd/api/response_streamer.h \
	src/etcd/api/scan_queue.cc \
	src/etcd/api/scan_queue.h \
	src/etcd/api/snapshot_response.cc \
	src/etcd/api/snapshot_response.h \
	src/etcd/api/watch_events.cc \
	src/etcd/api/watch_events.h \
	src/etcd/api/watch_index.h \
	src/etcd/api/watch_service.cc \
	src/etcd/api/watch_service.h
nodist_src_etcd_api_libetcd_api_a_SOURCES = src/etcd/api/libetcd_api_a.parts.cc
EXTRA_src_etcd_api_libetcd_api_a_SOURCES = $(etcd_api_sources)
