# The fuzz targets are built only for `./check fuzz` and `./check corpus`, and require clang++.
# Each target is one file that defines LLVMFuzzerTestOneInput, and has seeds in make_seeds.cc. Its
# threads must block all signals, because libFuzzer's timer signal must reach the main thread.
fuzz_programs = \
	tests/fuzz/fuzz_arbiter \
	tests/fuzz/fuzz_attached \
	tests/fuzz/fuzz_ballot \
	tests/fuzz/fuzz_client \
	tests/fuzz/fuzz_cmap \
	tests/fuzz/fuzz_config \
	tests/fuzz/fuzz_ctl \
	tests/fuzz/fuzz_entry \
	tests/fuzz/fuzz_frames \
	tests/fuzz/fuzz_leases \
	tests/fuzz/fuzz_ledger \
	tests/fuzz/fuzz_lib_application \
	tests/fuzz/fuzz_lib_client \
	tests/fuzz/fuzz_link \
	tests/fuzz/fuzz_members \
	tests/fuzz/fuzz_message \
	tests/fuzz/fuzz_position \
	tests/fuzz/fuzz_records \
	tests/fuzz/fuzz_requests \
	tests/fuzz/fuzz_restore \
	tests/fuzz/fuzz_results \
	tests/fuzz/fuzz_setup \
	tests/fuzz/fuzz_snapshot
if WITH_MACHINE
fuzz_programs += tests/fuzz/fuzz_calls tests/fuzz/fuzz_machine
endif
if WITH_ETCD
fuzz_programs += tests/fuzz/fuzz_etcd_dump tests/fuzz/fuzz_etcd_http tests/fuzz/fuzz_etcd_store
endif
if WITH_ROCKSDB
fuzz_programs += tests/fuzz/fuzz_kv tests/fuzz/fuzz_kv_store
endif
fuzz_seeds = tests/fuzz/make_seeds
EXTRA_PROGRAMS += $(fuzz_programs) $(fuzz_seeds)
fuzz_targets = $(fuzz_programs:tests/fuzz/fuzz_%=%)
fuzz-programs: $(fuzz_seeds) $(fuzz_targets:%=tests/fuzz/fuzz_%)
EXTRA_DIST += tests/fuzz/run tests/fuzz/corpus

fuzz_ldflags = $(AM_LDFLAGS) -fsanitize=fuzzer
fuzz_libs = src/consensus/wire/libassent_wire.a src/consensus/core/libassent_core.a \
	src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) $(GNUTLS_LIBS)
fuzz_headers = tests/fuzz/heap_bound.h tests/fuzz/input.h tests/fuzz/ledger_contract.h \
	tests/fuzz/same.h tests/fuzz/scripted_daemon.h

tests_fuzz_make_seeds_SOURCES = tests/fuzz/make_seeds.cc \
	$(fuzz_headers)
tests_fuzz_make_seeds_LDADD = src/daemon/network/libassent_network.a \
	src/common/net/libassent_net.a src/common/net/libassent_channel.la \
	tests/support/libmemory_env.a src/consensus/ledger/libassent_ledger.a \
	src/common/codec/libassent_codec.a $(settings_library) $(fuzz_libs)

# The internal classes of libassent are compiled again, because the library does not export them.
EXTRA_LIBRARIES += tests/fuzz/libassent_internal.a
tests_fuzz_libassent_internal_a_SOURCES = src/client/libassent/application_role.cc \
	src/client/libassent/reactor.cc src/client/libassent/client_requests.cc \
	src/client/libassent/happy_eyeballs.cc \
	src/client/libassent/daemon_session.cc src/client/libassent/application_snapshots.cc \
	src/client/libassent/subscriptions.cc

tests_fuzz_fuzz_arbiter_SOURCES = tests/fuzz/fuzz_arbiter.cc
tests_fuzz_fuzz_arbiter_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_arbiter_LDADD = $(fuzz_libs)

tests_fuzz_fuzz_attached_SOURCES = tests/fuzz/fuzz_attached.cc
tests_fuzz_fuzz_attached_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_attached_LDADD = src/daemon/group/libassent_group.a $(group_dependencies) \
	src/consensus/transport/libassent_transport.a $(fuzz_libs)

tests_fuzz_fuzz_ballot_SOURCES = tests/fuzz/fuzz_ballot.cc src/daemon/assentd/quarantine.cc
tests_fuzz_fuzz_ballot_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_ballot_LDADD = tests/support/libmemory_env.a \
	src/consensus/ledger/libassent_ledger.a $(fuzz_libs)

tests_fuzz_fuzz_client_SOURCES = tests/fuzz/fuzz_client.cc
tests_fuzz_fuzz_client_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_client_LDADD = src/daemon/network/libassent_network.a \
	src/common/net/libassent_net.a src/common/net/libassent_channel.la $(fuzz_libs)

tests_fuzz_fuzz_cmap_SOURCES = tests/fuzz/fuzz_cmap.cc
tests_fuzz_fuzz_cmap_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_cmap_LDADD = $(src_daemon_assentd_assentd_LDADD)

tests_fuzz_fuzz_config_SOURCES = tests/fuzz/fuzz_config.cc
tests_fuzz_fuzz_config_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_config_LDADD = $(settings_library) $(fuzz_libs)

tests_fuzz_fuzz_calls_SOURCES = tests/fuzz/fuzz_calls.cc
tests_fuzz_fuzz_calls_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_calls_LDADD = src/machine/gateway/libassent_gateway.a \
	$(src_admin_assentctl_assentctl_LDADD) src/common/http/libassent_http.a $(MICROHTTPD_LIBS)

tests_fuzz_fuzz_ctl_SOURCES = tests/fuzz/fuzz_ctl.cc
tests_fuzz_fuzz_ctl_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_ctl_LDADD = $(src_admin_assentctl_assentctl_LDADD)

tests_fuzz_fuzz_entry_SOURCES = tests/fuzz/fuzz_entry.cc
tests_fuzz_fuzz_entry_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_entry_LDADD = $(fuzz_libs)

tests_fuzz_fuzz_frames_SOURCES = tests/fuzz/fuzz_frames.cc
tests_fuzz_fuzz_frames_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_frames_LDADD = src/common/net/libassent_net.a src/common/net/libassent_channel.la \
	$(fuzz_libs)

tests_fuzz_fuzz_etcd_dump_SOURCES = tests/fuzz/fuzz_etcd_dump.cc
tests_fuzz_fuzz_etcd_dump_CPPFLAGS = $(etcd_cppflags)
tests_fuzz_fuzz_etcd_dump_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_etcd_dump_LDADD = $(etcd_dump_libs)

tests_fuzz_fuzz_etcd_http_SOURCES = tests/fuzz/fuzz_etcd_http.cc
tests_fuzz_fuzz_etcd_http_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_etcd_http_LDADD = src/etcd/http/libetcd_http.a $(etcd_base_libs)

tests_fuzz_fuzz_etcd_store_SOURCES = tests/fuzz/fuzz_etcd_store.cc
tests_fuzz_fuzz_etcd_store_CPPFLAGS = $(etcd_cppflags)
tests_fuzz_fuzz_etcd_store_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_etcd_store_LDADD = src/etcd/store/libetcd_store.a $(etcd_base_libs)

tests_fuzz_fuzz_kv_SOURCES = tests/fuzz/fuzz_kv.cc
tests_fuzz_fuzz_kv_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_kv_LDADD = $(kv_library) $(fuzz_libs) $(kv_external_libs)

tests_fuzz_fuzz_kv_store_SOURCES = tests/fuzz/fuzz_kv_store.cc
tests_fuzz_fuzz_kv_store_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_kv_store_LDADD = $(kv_library) $(fuzz_libs) $(kv_external_libs)

tests_fuzz_fuzz_leases_SOURCES = tests/fuzz/fuzz_leases.cc tests/sim/memory_store.cc
tests_fuzz_fuzz_leases_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_leases_LDADD = src/daemon/kv/libassent_kvmachine.a \
	src/common/codec/libassent_codec.a $(fuzz_libs)

tests_fuzz_fuzz_ledger_SOURCES = tests/fuzz/fuzz_ledger.cc
tests_fuzz_fuzz_ledger_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_ledger_LDADD = tests/support/libmemory_env.a \
	src/consensus/ledger/libassent_ledger.a $(fuzz_libs)

tests_fuzz_fuzz_lib_application_SOURCES = tests/fuzz/fuzz_lib_application.cc
tests_fuzz_fuzz_lib_application_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_lib_application_LDADD = tests/fuzz/libassent_internal.a \
	src/common/net/libassent_net.a src/common/net/libassent_channel.la $(fuzz_libs)

tests_fuzz_fuzz_lib_client_SOURCES = tests/fuzz/fuzz_lib_client.cc
tests_fuzz_fuzz_lib_client_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_lib_client_LDADD = tests/fuzz/libassent_internal.a src/common/net/libassent_net.a \
	src/common/net/libassent_channel.la $(fuzz_libs)

tests_fuzz_fuzz_link_SOURCES = tests/fuzz/fuzz_link.cc
tests_fuzz_fuzz_link_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_link_LDADD = src/daemon/network/libassent_network.a src/common/net/libassent_net.a \
	src/common/net/libassent_channel.la $(fuzz_libs)

# The runtime is linked statically, because libassent does not export its classes.
tests_fuzz_fuzz_machine_SOURCES = tests/fuzz/fuzz_machine.cc tests/fuzz/inventory.cc \
	tests/fuzz/inventory.h
tests_fuzz_fuzz_machine_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_machine_LDADD = src/machine/runtime/libassent_machine.la \
	src/machine/schema/libassent_schema.la src/client/libassent/libassent_client.la \
	src/client/libassent/libassent.la src/common/net/libassent_channel.la proto/libmachine.la \
	$(fuzz_libs)

tests_fuzz_fuzz_message_SOURCES = tests/fuzz/fuzz_message.cc
tests_fuzz_fuzz_message_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_message_LDADD = $(fuzz_libs)

tests_fuzz_fuzz_position_SOURCES = tests/fuzz/fuzz_position.cc src/client/storage/position.cc
tests_fuzz_fuzz_position_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_position_LDADD = $(fuzz_libs)

tests_fuzz_fuzz_records_SOURCES = tests/fuzz/fuzz_records.cc
tests_fuzz_fuzz_records_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_records_LDADD = tests/support/libmemory_env.a \
	src/consensus/ledger/libassent_ledger.a $(fuzz_libs)

tests_fuzz_fuzz_results_SOURCES = tests/fuzz/fuzz_results.cc
tests_fuzz_fuzz_results_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_results_LDADD = $(tests_fuzz_fuzz_requests_LDADD)

tests_fuzz_fuzz_members_SOURCES = tests/fuzz/fuzz_members.cc
tests_fuzz_fuzz_members_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_members_LDADD = $(tests_fuzz_fuzz_requests_LDADD)

tests_fuzz_fuzz_requests_SOURCES = tests/fuzz/fuzz_requests.cc
tests_fuzz_fuzz_requests_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_requests_LDADD = src/daemon/group/libassent_group.a $(group_dependencies) \
	src/consensus/transport/libassent_transport.a $(fuzz_libs)

tests_fuzz_fuzz_restore_SOURCES = tests/fuzz/fuzz_restore.cc src/daemon/group/restore/assessment.cc
tests_fuzz_fuzz_restore_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_restore_LDADD = $(src_admin_assentctl_assentctl_LDADD) \
	src/consensus/core/libassent_core.a

tests_fuzz_fuzz_setup_SOURCES = tests/fuzz/fuzz_setup.cc
tests_fuzz_fuzz_setup_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_setup_LDADD = $(change_libs) $(host_admin_libs)

tests_fuzz_fuzz_snapshot_SOURCES = tests/fuzz/fuzz_snapshot.cc
tests_fuzz_fuzz_snapshot_LDFLAGS = $(fuzz_ldflags)
tests_fuzz_fuzz_snapshot_LDADD = $(fuzz_libs)
