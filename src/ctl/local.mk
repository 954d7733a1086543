noinst_LIBRARIES += src/ctl/libassent_ctl.a
src_ctl_libassent_ctl_a_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(FMT_CFLAGS)
ctl_sources = \
	src/ctl/argv.h \
	src/ctl/check.cc src/ctl/check.h \
	src/ctl/claims.cc src/ctl/claims.h \
	src/ctl/cluster_tools.cc src/ctl/cluster_tools.h \
	src/ctl/command_guard.cc src/ctl/command_guard.h \
	src/ctl/commands.cc src/ctl/commands.h \
	src/ctl/encoding.cc src/ctl/encoding.h \
	src/ctl/exit_code.h \
	src/ctl/findings.cc src/ctl/findings.h \
	src/ctl/guard_protocol.h \
	src/ctl/input.cc \
	src/ctl/job_control.cc src/ctl/job_control.h \
	src/ctl/ledger.cc src/ctl/ledger.h \
	src/ctl/once_per.cc src/ctl/once_per.h \
	src/ctl/output.cc src/ctl/output.h \
	src/ctl/process_tree.cc src/ctl/process_tree.h \
	src/ctl/program.cc src/ctl/program.h \
	src/ctl/report.cc src/ctl/report.h \
	src/ctl/snapshot.cc src/ctl/snapshot.h \
	src/ctl/snapshot_file.cc src/ctl/snapshot_file.h \
	src/ctl/split_findings.cc src/ctl/split_findings.h \
	src/ctl/split_rules.cc src/ctl/split_rules.h \
	src/ctl/status_text.cc src/ctl/status_text.h \
	src/ctl/table.cc src/ctl/table.h \
	src/ctl/txn.cc src/ctl/txn.h \
	src/ctl/watch.cc src/ctl/watch.h
if SINGLE_FILES
src_ctl_libassent_ctl_a_SOURCES = $(ctl_sources)
else
nodist_src_ctl_libassent_ctl_a_SOURCES = src/ctl/libassent_ctl_a.parts.cc
EXTRA_src_ctl_libassent_ctl_a_SOURCES = $(ctl_sources)
endif

# The options of assentctl and assent-bench: CLI11 takes longer than both.
noinst_LIBRARIES += src/ctl/libassent_options.a
options_sources = \
	src/bench/options.cc src/bench/options.h \
	src/ctl/completion.cc src/ctl/completion.h \
	src/ctl/options.cc src/ctl/options.h
if SINGLE_FILES
src_ctl_libassent_options_a_SOURCES = $(options_sources)
else
nodist_src_ctl_libassent_options_a_SOURCES = src/ctl/libassent_options_a.parts.cc
EXTRA_src_ctl_libassent_options_a_SOURCES = $(options_sources)
endif

pkglibexec_PROGRAMS = src/ctl/claim-guard
src_ctl_claim_guard_SOURCES = src/ctl/guard_main.cc src/ctl/process_tree.cc

bin_PROGRAMS += src/ctl/assentctl
EXTRA_src_ctl_assentctl_DEPENDENCIES = src/ctl/claim-guard$(EXEEXT)
src_ctl_assentctl_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) -DPKGLIBEXECDIR='"$(pkglibexecdir)"'
src_ctl_assentctl_SOURCES = src/ctl/main.cc
src_ctl_assentctl_LDADD = \
	src/ctl/libassent_ctl.a \
	src/ctl/libassent_options.a \
	src/corosync/libassent_cmap.a \
	src/lib/libassent_client.la \
	src/ledger/libassent_ledger.a \
	src/app/libassent_kvrequests.a \
	src/app/libassent_kvmachine.a \
	src/net/libassent_net.a src/net/libassent_channel.la \
	src/wire/libassent_wire.a \
	src/base/libassent_base.a \
	$(proto_libs) $(FMT_LIBS) $(CMAP_LIBS) $(CFG_LIBS) $(VOTEQUORUM_LIBS) $(QB_LIBS) $(GNUTLS_LIBS)
