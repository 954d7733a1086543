noinst_LIBRARIES += src/programs/arbiterctl/libassent_arbiterctl.a
arbiterctl_sources = \
	src/programs/arbiterctl/status_text.cc src/programs/arbiterctl/status_text.h \
	src/common/text/encoding.cc src/common/text/encoding.h \
	src/common/text/table.cc src/common/text/table.h
nodist_src_programs_arbiterctl_libassent_arbiterctl_a_SOURCES = \
	src/programs/arbiterctl/libassent_arbiterctl_a.parts.cc
EXTRA_src_programs_arbiterctl_libassent_arbiterctl_a_SOURCES = $(arbiterctl_sources)

sbin_PROGRAMS += src/programs/arbiterctl/assent-arbiterctl
src_programs_arbiterctl_assent_arbiterctl_SOURCES = src/programs/arbiterctl/main.cc
src_programs_arbiterctl_assent_arbiterctl_LDADD = src/programs/arbiterctl/libassent_arbiterctl.a \
	src/net/libassent_net.a src/net/libassent_channel.la src/wire/libassent_wire.a \
	src/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(GNUTLS_LIBS)
