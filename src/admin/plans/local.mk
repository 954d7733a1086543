noinst_LIBRARIES += src/admin/plans/libassent_admin.a
admin_sources = \
	src/admin/plans/archive.cc src/admin/plans/archive.h \
	src/admin/plans/backlog.cc src/admin/plans/backlog.h \
	src/admin/plans/backup.cc src/admin/plans/backup.h \
	src/admin/plans/backup_transfer.cc src/admin/plans/backup_transfer.h \
	src/admin/plans/deadline.h \
	src/admin/plans/plan.cc src/admin/plans/plan.h \
	src/admin/plans/restore.cc src/admin/plans/restore.h \
	src/admin/plans/restore_plan.cc src/admin/plans/restore_plan.h \
	src/admin/plans/session.cc src/admin/plans/session.h
nodist_src_admin_plans_libassent_admin_a_SOURCES = src/admin/plans/libassent_admin_a.parts.cc
EXTRA_src_admin_plans_libassent_admin_a_SOURCES = $(admin_sources)

# The observations and the changes that both assent-agent and assentctl make.
noinst_LIBRARIES += src/admin/plans/libassent_host.a
host_admin_sources = \
	src/admin/plans/agents.cc src/admin/plans/agents.h \
	src/admin/plans/connection.cc src/admin/plans/connection.h \
	src/admin/plans/facts.cc src/admin/plans/facts.h \
	src/admin/plans/host_files.cc src/admin/plans/host_files.h \
	src/admin/plans/inspection.cc src/admin/plans/inspection.h \
	src/admin/plans/nodelist.cc src/admin/plans/nodelist.h \
	src/admin/plans/system.cc src/admin/plans/system.h
nodist_src_admin_plans_libassent_host_a_SOURCES = src/admin/plans/libassent_host_a.parts.cc
EXTRA_src_admin_plans_libassent_host_a_SOURCES = $(host_admin_sources)
host_admin_libs = src/admin/plans/libassent_host.a src/admin/plans/libassent_admin.a \
	./src/admin/plans/libassent_host.a $(status_library) src/corosync/libassent_cmap.a \
	src/arbiter/connection/libassent_arbiter_connection.a src/common/net/libassent_net.a \
	src/consensus/wire/libassent_wire.a $(local_settings_libs) $(tar_libs) $(CMAP_LIBS) \
	$(CPG_LIBS) $(CFG_LIBS) $(VOTEQUORUM_LIBS)

# The commands that change the nodes and the settings.
noinst_LIBRARIES += src/admin/plans/libassent_changes.a
change_sources = \
	src/admin/plans/client_keys.cc src/admin/plans/client_keys.h \
	src/admin/plans/corosync_quorum.cc src/admin/plans/corosync_quorum.h \
	src/admin/plans/installation.cc src/admin/plans/installation.h \
	src/admin/plans/join.cc src/admin/plans/join.h \
	src/admin/plans/recovery.cc src/admin/plans/recovery.h \
	src/admin/plans/rekey.cc src/admin/plans/rekey.h \
	src/admin/plans/removal.cc src/admin/plans/removal.h \
	src/admin/plans/settings_change.cc src/admin/plans/settings_change.h
nodist_src_admin_plans_libassent_changes_a_SOURCES = src/admin/plans/libassent_changes_a.parts.cc
EXTRA_src_admin_plans_libassent_changes_a_SOURCES = $(change_sources)
