# Everything except main(), for the program and its tests.
noinst_LIBRARIES += src/programs/gateway/libassent_gateway.a
gateway_sources = \
	src/programs/gateway/gateway.cc src/programs/gateway/gateway.h \
	src/programs/gateway/group_service.cc src/programs/gateway/group_service.h \
	src/programs/gateway/openapi.cc src/programs/gateway/openapi.h \
	src/programs/gateway/responses.cc src/programs/gateway/responses.h
nodist_src_programs_gateway_libassent_gateway_a_SOURCES = \
	src/programs/gateway/libassent_gateway_a.parts.cc
EXTRA_src_programs_gateway_libassent_gateway_a_SOURCES = $(gateway_sources)
gateway_libs = src/programs/gateway/libassent_gateway.a $(calls_libs) src/http/libassent_http.a \
	$(local_settings_libs) $(MICROHTTPD_LIBS)

sbin_PROGRAMS += src/programs/gateway/assent-gateway
src_programs_gateway_assent_gateway_SOURCES = src/programs/gateway/main.cc
src_programs_gateway_assent_gateway_LDADD = $(gateway_libs)

# CLI11 takes long to optimize, and runs only once.
src/programs/gateway/main.$(OBJEXT): CXXFLAGS := $(CXXFLAGS:-O2=-O1)
