noinst_LIBRARIES += src/etcd/http/libetcd_http.a
src_etcd_http_libetcd_http_a_CPPFLAGS = $(etcd_cppflags)
etcd_http_sources = \
	src/etcd/http/connection.cc \
	src/etcd/http/connection.h \
	src/etcd/http/exchange.cc \
	src/etcd/http/exchange.h \
	src/etcd/http/gzip.cc \
	src/etcd/http/gzip.h \
	src/etcd/http/http1.cc \
	src/etcd/http/http2.cc \
	src/etcd/http/json.cc \
	src/etcd/http/json.h \
	src/etcd/http/peer.cc \
	src/etcd/http/peer.h \
	src/etcd/http/routes.cc \
	src/etcd/http/routes.h \
	src/etcd/http/server.cc \
	src/etcd/http/server.h \
	src/etcd/http/tls.cc \
	src/etcd/http/tls.h
nodist_src_etcd_http_libetcd_http_a_SOURCES = src/etcd/http/libetcd_http_a.parts.cc
EXTRA_src_etcd_http_libetcd_http_a_SOURCES = $(etcd_http_sources)
