noinst_LIBRARIES += src/admin/assentctl/libassent_ctl.a
ctl_sources = \
	$(text_sources) $(report_sources) \
	src/admin/assentctl/backup/backup.cc \
	src/admin/assentctl/backup/quarantine.cc src/admin/assentctl/backup/quarantine.h \
	src/admin/assentctl/command.cc src/admin/assentctl/command.h \
	src/admin/assentctl/commands/acks.cc src/admin/assentctl/commands/acks.h \
	src/admin/assentctl/commands/administration.h \
	src/admin/assentctl/commands/cluster.cc \
	src/admin/assentctl/commands/config.cc \
	src/admin/assentctl/commands/debug.cc \
	src/admin/assentctl/commands/health.cc src/admin/assentctl/commands/health.h \
	src/admin/assentctl/commands/kv.cc \
	src/admin/assentctl/commands/ledger.cc \
	src/admin/assentctl/commands/master.cc \
	src/admin/assentctl/commands/members.cc \
	src/admin/assentctl/commands/repair.cc \
	src/admin/assentctl/commands/report.cc src/admin/assentctl/commands/report.h \
	src/admin/assentctl/commands/try.cc \
	src/admin/assentctl/commands/txn.cc src/admin/assentctl/commands/txn.h \
	src/admin/assentctl/commands/wait.cc \
	src/admin/assentctl/commands/watch.cc src/admin/assentctl/commands/watch.h \
	src/admin/assentctl/completion.cc \
	src/admin/assentctl/context.cc src/admin/assentctl/context.h \
	src/admin/assentctl/lock/claims.cc \
	src/admin/assentctl/lock/command_guard.cc src/admin/assentctl/lock/command_guard.h \
	src/admin/assentctl/lock/guard_protocol.h \
	src/admin/assentctl/lock/job_control.cc src/admin/assentctl/lock/job_control.h \
	src/admin/assentctl/lock/once_per.cc src/admin/assentctl/lock/once_per.h \
	src/admin/assentctl/lock/process_tree.cc src/admin/assentctl/lock/process_tree.h \
	src/admin/assentctl/output/output.cc src/admin/assentctl/output/output.h \
	src/admin/assentctl/output/status_text.cc src/admin/assentctl/output/status_text.h \
	src/admin/assentctl/program.cc src/admin/assentctl/program.h \
	src/admin/assentctl/table.cc src/admin/assentctl/table.h
if WITH_MACHINE
ctl_sources += \
	src/admin/assentctl/machine/call.cc src/admin/assentctl/machine/call.h \
	src/admin/assentctl/machine/commands.cc src/admin/assentctl/machine/commands.h \
	src/admin/assentctl/machine/document.cc src/admin/assentctl/machine/document.h
endif
src_admin_assentctl_libassent_ctl_a_CPPFLAGS = $(AM_CPPFLAGS) $(machine_define)
nodist_src_admin_assentctl_libassent_ctl_a_SOURCES = \
	src/admin/assentctl/libassent_ctl_a.parts.cc
EXTRA_src_admin_assentctl_libassent_ctl_a_SOURCES = $(ctl_sources)

ctl_libs = src/admin/assentctl/libassent_ctl.a $(change_libs) \
	$(host_check_libs) $(calls_libs) $(host_admin_libs)

# The option parsers of assentctl and assent-bench are compiled together, because CLI11 takes longer
# to compile than the rest of both programs.
noinst_LIBRARIES += src/admin/assentctl/libassent_options.a
options_sources = \
	bench/generator/options.cc bench/generator/options.h \
	src/admin/assentctl/parser.cc
nodist_src_admin_assentctl_libassent_options_a_SOURCES = \
	src/admin/assentctl/libassent_options_a.parts.cc
EXTRA_src_admin_assentctl_libassent_options_a_SOURCES = $(options_sources)

pkglibexec_PROGRAMS += src/admin/assentctl/lock-guard
src_admin_assentctl_lock_guard_SOURCES = src/admin/assentctl/lock/guard_main.cc \
	src/admin/assentctl/lock/process_tree.cc

bin_PROGRAMS += src/admin/assentctl/assentctl
EXTRA_src_admin_assentctl_assentctl_DEPENDENCIES = \
	src/admin/assentctl/lock-guard$(EXEEXT) $(export_store)
src_admin_assentctl_assentctl_CPPFLAGS = $(AM_CPPFLAGS) \
	-DPKGLIBEXECDIR='"$(pkglibexecdir)"'
src_admin_assentctl_assentctl_SOURCES = src/admin/assentctl/main.cc
src_admin_assentctl_assentctl_LDADD = $(ctl_libs) src/admin/assentctl/libassent_options.a \
	src/corosync/libassent_cmap.a $(settings_library) src/client/libassent/libassent_client.la \
	src/consensus/ledger/libassent_ledger.a src/common/codec/libassent_codec.a \
	src/common/net/libassent_net.a src/common/net/libassent_channel.la \
	src/consensus/wire/libassent_wire.a src/common/base/libassent_base.a $(proto_libs) \
	$(CPG_LIBS) $(CMAP_LIBS) $(CFG_LIBS) $(VOTEQUORUM_LIBS) $(QB_LIBS) $(GNUTLS_LIBS)
