# The HTTP server that assent-exporter and assent-gateway share.
noinst_LIBRARIES += src/http/libassent_http.a
src_http_libassent_http_a_SOURCES = src/http/server.cc src/http/server.h
