check_PROGRAMS += tests/unit/corosync/test_corosync
tests_unit_corosync_test_corosync_SOURCES = tests/unit/corosync/test_corosync.cc
tests_unit_corosync_test_corosync_LDADD = src/corosync/libassent_corosync.a \
	src/corosync/libassent_cmap.a $(settings_library) src/common/base/libassent_base.a \
	$(proto_libs) $(CPG_LIBS) $(QUORUM_LIBS) $(VOTEQUORUM_LIBS) $(CMAP_LIBS) $(CFG_LIBS) \
	$(QB_LIBS) $(GTEST_LIBS)
# These programs are not unit tests. tests/cluster/adapter_probe.sh runs adapter_probe against a
# real corosync.
noinst_PROGRAMS += tests/cluster/adapter_probe tests/cluster/device_probe
EXTRA_DIST += tests/cluster/adapter_probe.sh
tests_cluster_adapter_probe_SOURCES = tests/cluster/adapter_probe.cc
tests_cluster_adapter_probe_LDADD = src/corosync/libassent_corosync.a \
	src/corosync/libassent_cmap.a $(settings_library) src/common/base/libassent_base.a \
	$(proto_libs) $(CPG_LIBS) $(QUORUM_LIBS) $(VOTEQUORUM_LIBS) $(CMAP_LIBS) $(CFG_LIBS) $(QB_LIBS)
# tests/cluster/core/test_device.py runs device_probe.
tests_cluster_device_probe_SOURCES = tests/cluster/device_probe.cc
tests_cluster_device_probe_LDADD = $(tests_cluster_adapter_probe_LDADD)
