# The HTTP server that assent-exporter and assent-gateway share.
noinst_LIBRARIES += src/common/http/libassent_http.a
src_common_http_libassent_http_a_SOURCES = src/common/http/server.cc src/common/http/server.h
