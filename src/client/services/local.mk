# What the services next to assentd, such as assent-etcd and assent-gateway, have in common.
noinst_LIBRARIES += src/client/services/libassent_local_settings.a
src_client_services_libassent_local_settings_a_SOURCES = \
	src/client/services/local_settings.cc src/client/services/local_settings.h
local_settings_libs = src/client/services/libassent_local_settings.a $(settings_library) \
	src/client/libassent/libassent_client.la src/common/net/libassent_channel.la \
	src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(GNUTLS_LIBS)
