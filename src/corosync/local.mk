# The wrappers are named *_adapter so that "-I src" does not hide corosync's own headers, such as
# <corosync/cpg.h>.
#
# libassent_cmap.a reads corosync's configuration and votes without joining a CPG group.
noinst_LIBRARIES += src/corosync/libassent_cmap.a
cmap_sources = \
	src/corosync/addresses.cc src/corosync/addresses.h \
	src/corosync/cfg_adapter.cc src/corosync/cfg_adapter.h \
	src/corosync/cluster.h \
	src/corosync/cmap_adapter.cc src/corosync/cmap_adapter.h \
	src/corosync/device_timeouts.h \
	src/corosync/forced_quorum.h \
	src/corosync/query.cc src/corosync/query.h \
	src/corosync/section_values.h \
	src/corosync/status.cc src/corosync/status.h \
	src/corosync/votequorum_adapter.cc src/corosync/votequorum_adapter.h
nodist_src_corosync_libassent_cmap_a_SOURCES = src/corosync/libassent_cmap_a.parts.cc
EXTRA_src_corosync_libassent_cmap_a_SOURCES = $(cmap_sources)

noinst_LIBRARIES += src/corosync/libassent_corosync.a
corosync_sources = \
	src/corosync/control.cc src/corosync/control.h \
	src/corosync/corosync.cc src/corosync/corosync.h \
	src/corosync/cpg_adapter.cc src/corosync/cpg_adapter.h \
	src/corosync/outbox.cc src/corosync/outbox.h \
	src/corosync/publisher.cc src/corosync/publisher.h \
	src/corosync/quorum_adapter.cc src/corosync/quorum_adapter.h \
	src/corosync/quorum_device.cc src/corosync/quorum_device.h \
	src/corosync/view.cc src/corosync/view.h
nodist_src_corosync_libassent_corosync_a_SOURCES = src/corosync/libassent_corosync_a.parts.cc
EXTRA_src_corosync_libassent_corosync_a_SOURCES = $(corosync_sources)
