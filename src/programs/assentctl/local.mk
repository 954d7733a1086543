noinst_LIBRARIES += src/programs/assentctl/libassent_ctl.a
ctl_sources = \
	src/programs/assentctl/backup/backup.cc \
	src/programs/assentctl/backup/quarantine.cc \
	src/programs/assentctl/backup/quarantine.h \
	src/programs/assentctl/check/check.cc \
	src/programs/assentctl/check/check.h \
	src/programs/assentctl/check/cluster_tools.cc \
	src/programs/assentctl/check/cluster_tools.h \
	src/programs/assentctl/check/config_findings.cc \
	src/programs/assentctl/check/daemon_findings.cc \
	src/programs/assentctl/check/findings.cc \
	src/programs/assentctl/check/findings.h \
	src/programs/assentctl/check/host_findings.cc \
	src/programs/assentctl/check/problem_finder.h \
	src/programs/assentctl/check/quorum_findings.cc \
	src/programs/assentctl/check/section_values.h \
	src/programs/assentctl/check/split_findings.cc \
	src/programs/assentctl/check/split_findings.h \
	src/programs/assentctl/check/split_rules.cc \
	src/programs/assentctl/check/split_rules.h \
	src/programs/assentctl/command.cc \
	src/programs/assentctl/command.h \
	src/programs/assentctl/commands/acks.cc \
	src/programs/assentctl/commands/acks.h \
	src/programs/assentctl/commands/administration.h \
	src/programs/assentctl/commands/call.cc \
	src/programs/assentctl/commands/call.h \
	src/programs/assentctl/commands/cluster.cc \
	src/programs/assentctl/commands/config.cc \
	src/programs/assentctl/commands/debug.cc \
	src/programs/assentctl/commands/kv.cc \
	src/programs/assentctl/commands/ledger.cc \
	src/programs/assentctl/commands/members.cc \
	src/programs/assentctl/commands/repair.cc \
	src/programs/assentctl/commands/report.cc \
	src/programs/assentctl/commands/report.h \
	src/programs/assentctl/commands/status.cc \
	src/programs/assentctl/commands/try.cc \
	src/programs/assentctl/commands/txn.cc \
	src/programs/assentctl/commands/txn.h \
	src/programs/assentctl/commands/wait.cc \
	src/programs/assentctl/commands/watch.cc \
	src/programs/assentctl/commands/watch.h \
	src/programs/assentctl/completion.cc \
	src/programs/assentctl/context.cc \
	src/programs/assentctl/context.h \
	src/programs/assentctl/lock/claims.cc \
	src/programs/assentctl/lock/claims.h \
	src/programs/assentctl/lock/command_guard.cc \
	src/programs/assentctl/lock/command_guard.h \
	src/programs/assentctl/lock/guard_protocol.h \
	src/programs/assentctl/lock/job_control.cc \
	src/programs/assentctl/lock/job_control.h \
	src/programs/assentctl/lock/once_per.cc \
	src/programs/assentctl/lock/once_per.h \
	src/programs/assentctl/lock/process_tree.cc \
	src/programs/assentctl/lock/process_tree.h \
	src/programs/assentctl/machine/commands.cc \
	src/programs/assentctl/machine/commands.h \
	src/programs/assentctl/machine/document.cc \
	src/programs/assentctl/machine/document.h \
	src/common/text/encoding.cc \
	src/common/text/encoding.h \
	src/programs/assentctl/output/output.cc \
	src/programs/assentctl/output/output.h \
	src/programs/assentctl/output/status_text.cc \
	src/programs/assentctl/output/status_text.h \
	src/common/text/table.cc \
	src/common/text/table.h \
	src/programs/assentctl/program.cc \
	src/programs/assentctl/program.h \
	src/programs/assentctl/table.cc \
	src/programs/assentctl/table.h
nodist_src_programs_assentctl_libassent_ctl_a_SOURCES = \
	src/programs/assentctl/libassent_ctl_a.parts.cc
EXTRA_src_programs_assentctl_libassent_ctl_a_SOURCES = $(ctl_sources)

ctl_libs = src/programs/assentctl/libassent_ctl.a src/admin/libassent_changes.a \
	src/diagnosis/libassent_diagnosis.a $(calls_libs) $(host_admin_libs) $(PUGIXML_LIBS)

# The option parsers of assentctl and assent-bench are compiled together, because CLI11 takes longer
# to compile than the rest of both programs.
noinst_LIBRARIES += src/programs/assentctl/libassent_options.a
options_sources = \
	src/programs/bench/options.cc src/programs/bench/options.h \
	src/programs/assentctl/parser.cc
nodist_src_programs_assentctl_libassent_options_a_SOURCES = \
	src/programs/assentctl/libassent_options_a.parts.cc
EXTRA_src_programs_assentctl_libassent_options_a_SOURCES = $(options_sources)

pkglibexec_PROGRAMS = src/programs/assentctl/claim-guard
src_programs_assentctl_claim_guard_SOURCES = src/programs/assentctl/lock/guard_main.cc \
	src/programs/assentctl/lock/process_tree.cc

if WITH_ROCKSDB
pkglibexec_PROGRAMS += src/programs/assentctl/export-store
src_programs_assentctl_export_store_SOURCES = src/programs/assentctl/backup/export_main.cc
src_programs_assentctl_export_store_LDADD = $(kv_library) src/ledger/libassent_ledger.a \
	src/wire/libassent_wire.a src/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(kv_external_libs)
export_store = src/programs/assentctl/export-store$(EXEEXT)
endif

bin_PROGRAMS += src/programs/assentctl/assentctl
EXTRA_src_programs_assentctl_assentctl_DEPENDENCIES = \
	src/programs/assentctl/claim-guard$(EXEEXT) $(export_store)
src_programs_assentctl_assentctl_CPPFLAGS = $(AM_CPPFLAGS) \
	-DPKGLIBEXECDIR='"$(pkglibexecdir)"'
src_programs_assentctl_assentctl_SOURCES = src/programs/assentctl/main.cc
src_programs_assentctl_assentctl_LDADD = $(ctl_libs) src/programs/assentctl/libassent_options.a \
	src/corosync/libassent_cmap.a $(settings_library) src/libassent/libassent_client.la \
	src/ledger/libassent_ledger.a src/kv/libassent_kvrequests.a src/kv/libassent_kvmachine.a \
	src/net/libassent_net.a src/net/libassent_channel.la src/wire/libassent_wire.a \
	src/base/libassent_base.a proto/libmachine.la $(proto_libs) $(CMAP_LIBS) $(CFG_LIBS) \
	$(VOTEQUORUM_LIBS) $(QB_LIBS) $(GNUTLS_LIBS)
