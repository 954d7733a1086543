check_PROGRAMS += tests/unit/admin/assentctl/test_ctl
nodist_tests_unit_admin_assentctl_test_ctl_SOURCES = tests/unit/admin/assentctl/test_ctl.parts.cc
EXTRA_tests_unit_admin_assentctl_test_ctl_SOURCES = \
	tests/support/sample_machine.h \
	tests/unit/admin/assentctl/ctl_support.h \
	tests/unit/admin/assentctl/test_ctl_arguments.cc \
	tests/unit/admin/assentctl/test_ctl_check.cc \
	tests/unit/admin/assentctl/test_ctl_commands.cc \
	tests/unit/admin/assentctl/test_ctl_format.cc \
	tests/unit/admin/assentctl/test_ctl_ledger.cc \
	tests/unit/admin/assentctl/test_ctl_snapshot.cc \
	tests/unit/admin/assentctl/test_ctl_wait.cc \
	tests/unit/admin/assentctl/test_deeply_nested_json.cc
tests_unit_admin_assentctl_test_ctl_LDADD = $(ctl_libs) src/admin/assentctl/libassent_options.a \
	src/corosync/libassent_cmap.a $(settings_library) src/client/libassent/libassent_client.la \
	src/consensus/ledger/libassent_ledger.a src/common/codec/libassent_codec.a \
	src/common/net/libassent_net.a src/common/net/libassent_channel.la \
	src/consensus/wire/libassent_wire.a src/common/base/libassent_base.a $(proto_libs) \
	$(CPG_LIBS) $(CMAP_LIBS) $(CFG_LIBS) $(VOTEQUORUM_LIBS) $(QB_LIBS) $(GNUTLS_LIBS) $(GTEST_LIBS)
if WITH_MACHINE
EXTRA_tests_unit_admin_assentctl_test_ctl_SOURCES += \
	tests/unit/admin/assentctl/test_ctl_call.cc \
	tests/unit/admin/assentctl/test_ctl_json.cc
endif
