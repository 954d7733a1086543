noinst_LIBRARIES += src/arbiter/arbiterctl/libassent_arbiterctl.a
arbiterctl_sources = \
	$(text_sources) $(report_sources) \
	src/arbiter/arbiterctl/status_text.cc src/arbiter/arbiterctl/status_text.h
nodist_src_arbiter_arbiterctl_libassent_arbiterctl_a_SOURCES = \
	src/arbiter/arbiterctl/libassent_arbiterctl_a.parts.cc
EXTRA_src_arbiter_arbiterctl_libassent_arbiterctl_a_SOURCES = $(arbiterctl_sources)

sbin_PROGRAMS += src/arbiter/arbiterctl/assent-arbiterctl
src_arbiter_arbiterctl_assent_arbiterctl_SOURCES = src/arbiter/arbiterctl/main.cc
src_arbiter_arbiterctl_assent_arbiterctl_LDADD = src/arbiter/arbiterctl/libassent_arbiterctl.a \
	src/arbiter/connection/libassent_arbiter_connection.a \
	src/common/net/libassent_net.a src/common/net/libassent_channel.la \
	src/consensus/wire/libassent_wire.a src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) \
	$(GNUTLS_LIBS)
