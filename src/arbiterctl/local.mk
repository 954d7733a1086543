noinst_LIBRARIES += src/arbiterctl/libassent_arbiterctl.a
src_arbiterctl_libassent_arbiterctl_a_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(FMT_CFLAGS)
arbiterctl_sources = \
	src/arbiterctl/status_text.cc src/arbiterctl/status_text.h \
	src/ctl/encoding.cc src/ctl/encoding.h \
	src/ctl/table.cc src/ctl/table.h
if SINGLE_FILES
src_arbiterctl_libassent_arbiterctl_a_SOURCES = $(arbiterctl_sources)
else
nodist_src_arbiterctl_libassent_arbiterctl_a_SOURCES = src/arbiterctl/libassent_arbiterctl_a.parts.cc
EXTRA_src_arbiterctl_libassent_arbiterctl_a_SOURCES = $(arbiterctl_sources)
endif

sbin_PROGRAMS += src/arbiterctl/assent-arbiterctl
src_arbiterctl_assent_arbiterctl_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS)
src_arbiterctl_assent_arbiterctl_SOURCES = src/arbiterctl/main.cc
src_arbiterctl_assent_arbiterctl_LDADD = \
	src/arbiterctl/libassent_arbiterctl.a \
	src/net/libassent_net.a src/net/libassent_channel.la \
	src/wire/libassent_wire.a \
	src/base/libassent_base.a \
	$(proto_libs) $(FMT_LIBS) $(QB_LIBS) $(GNUTLS_LIBS)
