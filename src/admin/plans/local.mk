# The commands that save and restore backups.
noinst_LIBRARIES += src/admin/plans/libassent_backups.a
backup_plan_sources = \
	src/admin/plans/backlog.cc src/admin/plans/backlog.h \
	src/admin/plans/backup.cc src/admin/plans/backup.h \
	src/admin/plans/restore.cc src/admin/plans/restore.h \
	src/admin/plans/restore_plan.cc src/admin/plans/restore_plan.h
nodist_src_admin_plans_libassent_backups_a_SOURCES = src/admin/plans/libassent_backups_a.parts.cc
EXTRA_src_admin_plans_libassent_backups_a_SOURCES = $(backup_plan_sources)

# The observations and the changes that both assent-agent and assentctl make.
noinst_LIBRARIES += src/admin/plans/libassent_plans.a
host_admin_sources = \
	src/admin/plans/agents.cc src/admin/plans/agents.h \
	src/admin/plans/facts.cc src/admin/plans/facts.h \
	src/admin/plans/nodelist.cc src/admin/plans/nodelist.h \
	src/admin/plans/plan.cc src/admin/plans/plan.h
nodist_src_admin_plans_libassent_plans_a_SOURCES = src/admin/plans/libassent_plans_a.parts.cc
EXTRA_src_admin_plans_libassent_plans_a_SOURCES = $(host_admin_sources)
host_admin_libs = src/admin/plans/libassent_plans.a src/admin/connections/libassent_connections.a \
	src/admin/archive/libassent_archive.a src/admin/host/libassent_host.a \
	$(status_library) src/corosync/libassent_cmap.a \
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
change_libs = src/admin/plans/libassent_changes.a src/admin/plans/libassent_backups.a
