# Everything except main(), for the program and its tests.
noinst_LIBRARIES += src/machine/gateway/libassent_gateway.a
gateway_sources = \
	src/machine/gateway/gateway.cc src/machine/gateway/gateway.h \
	src/machine/gateway/group_service.cc src/machine/gateway/group_service.h \
	src/machine/gateway/openapi.cc src/machine/gateway/openapi.h \
	src/machine/gateway/responses.cc src/machine/gateway/responses.h
nodist_src_machine_gateway_libassent_gateway_a_SOURCES = \
	src/machine/gateway/libassent_gateway_a.parts.cc
EXTRA_src_machine_gateway_libassent_gateway_a_SOURCES = $(gateway_sources)
gateway_libs = src/machine/gateway/libassent_gateway.a $(calls_libs) \
	src/common/http/libassent_http.a $(local_settings_libs) $(MICROHTTPD_LIBS)

gateway_service = assent-gateway
dist_man_MANS += man/assent-gateway.8
sbin_PROGRAMS += src/machine/gateway/assent-gateway
src_machine_gateway_assent_gateway_SOURCES = src/machine/gateway/main.cc
src_machine_gateway_assent_gateway_LDADD = $(gateway_libs)

# CLI11 takes long to optimize, and runs only once.
src/machine/gateway/main.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)
