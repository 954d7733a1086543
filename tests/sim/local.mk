# The simulator. `make check` runs 100 seeds, or 20 with a sanitizer.
sim_program = tests/sim/sim
# A plain ./check omits these programs, because they need their own copies of three libraries.
planted_programs = $(sim_program) tests/sim/unit/test_sim

check_LIBRARIES += planted/libcore.a planted/libgroup.a planted/libledger.a tests/sim/libsim.a

# The simulator links copies of the core, group and ledger that contain the mutants; see
# tests/sim/plant.
planted_texts = \
	tests/sim/planted/R1.txt \
	tests/sim/planted/R2.txt \
	tests/sim/planted/R3.txt \
	tests/sim/planted/R4.txt \
	tests/sim/planted/R5.txt \
	tests/sim/planted/R6.txt \
	tests/sim/planted/R7.txt \
	tests/sim/planted/R8.txt \
	tests/sim/planted/R9.txt \
	tests/sim/planted/R10.txt \
	tests/sim/planted/R11.txt \
	tests/sim/planted/R12.txt \
	tests/sim/planted/R13.txt \
	tests/sim/planted/R14.txt \
	tests/sim/planted/R15.txt \
	tests/sim/planted/R16.txt \
	tests/sim/planted/R18.txt \
	tests/sim/planted/R19.txt \
	tests/sim/planted/R20.txt \
	tests/sim/planted/R21.txt \
	tests/sim/planted/R22.txt \
	tests/sim/planted/R23.txt \
	tests/sim/planted/R24.txt \
	tests/sim/planted/R26.txt \
	tests/sim/planted/R28.txt \
	tests/sim/planted/R30.txt \
	tests/sim/planted/R33.txt \
	tests/sim/planted/applications.txt \
	tests/sim/planted/speed.txt \
	tests/sim/planted/claims.txt \
	tests/sim/planted/group.txt \
	tests/sim/planted/ledger.txt \
	tests/sim/planted/rarely.txt
planted_core_inputs = $(core_sources) $(transport_sources) \
	$(src_consensus_core_libassent_invariants_a_SOURCES)
planted_inputs = $(planted_core_inputs) $(group_sources) $(ledger_sources) $(repair_sources)
planted_core = $(planted_core_inputs:.cc=.planted.cc)
planted_group = $(group_sources:.cc=.planted.cc)
planted_ledger = $(ledger_sources:.cc=.planted.cc) $(repair_sources:.cc=.planted.cc)
planted_cppflags = -Iplanted $(AM_CPPFLAGS) -include $(top_srcdir)/tests/sim/planted.h
# Each mutation is inserted on one line to preserve line numbers, and each copy has a #line
# directive. Both cause harmless warnings.
planted_cxxflags = $(AM_CXXFLAGS) -Wno-unknown-warning-option -Wno-misleading-indentation \
	-Wno-subobject-linkage
planted_libcore_a_CPPFLAGS = $(planted_cppflags)
planted_libcore_a_CXXFLAGS = $(planted_cxxflags)
planted_libgroup_a_CPPFLAGS = $(planted_cppflags)
planted_libgroup_a_CXXFLAGS = $(planted_cxxflags)
planted_libledger_a_CPPFLAGS = $(planted_cppflags)
planted_libledger_a_CXXFLAGS = $(planted_cxxflags)
nodist_planted_libcore_a_SOURCES = planted/libcore_a.parts.cc tests/sim/mutants.planted.cc
nodist_planted_libgroup_a_SOURCES = planted/libgroup_a.parts.cc
nodist_planted_libledger_a_SOURCES = planted/libledger_a.parts.cc
EXTRA_planted_libcore_a_SOURCES = $(planted_core)
EXTRA_planted_libgroup_a_SOURCES = $(planted_group)
EXTRA_planted_libledger_a_SOURCES = $(planted_ledger)
planted/libcore_a.parts.cc planted/libgroup_a.parts.cc planted/libledger_a.parts.cc: \
	tests/sim/planted.stamp
EXTRA_DIST += tests/sim/plant tests/sim/test_plant.py $(planted_texts)
script_tests += tests/sim/test_plant.py
CLEANFILES += $(filter %.cc,$(planted_inputs:.cc=.planted.cc)) tests/sim/mutants.planted.cc \
	tests/sim/planted.stamp

tests/sim/planted.stamp: tests/sim/plant $(planted_texts) $(planted_inputs)
	$(AM_V_GEN)$(MKDIR_P) tests/sim && $(top_srcdir)/tests/sim/plant $(top_srcdir) \
	    $(planted_texts) $(planted_inputs) && touch $@
# Unchanged copies keep their timestamps, so they are not recompiled.
ensure_planted = @test -f $@ || { rm -f $< && $(MAKE) $(AM_MAKEFLAGS) $<; }
%.planted.cc: tests/sim/planted.stamp
	$(ensure_planted)
planted/%.h: tests/sim/planted.stamp
	$(ensure_planted)

# The simulator's CPG model uses the parts of the corosync adapter that perform no I/O.
sim_world = \
	src/corosync/outbox.cc src/corosync/outbox.h src/corosync/status.h \
	src/corosync/view.cc src/corosync/view.h \
	tests/sim/app.cc tests/sim/app.h \
	tests/sim/arbiter_disk.cc tests/sim/arbiter_disk.h \
	src/arbiter/arbiterd/record_file.cc src/arbiter/arbiterd/record_file.h \
	tests/sim/arbiters.cc tests/sim/arbiters.h \
	tests/sim/built_in_app.cc tests/sim/built_in_app.h \
	tests/sim/checks.cc tests/sim/checks.h \
	tests/sim/cluster_invariants.cc tests/sim/cluster_invariants.h \
	tests/sim/contract.cc tests/sim/contract.h \
	tests/sim/cpg.cc tests/sim/cpg.h \
	tests/sim/disk.cc tests/sim/disk.h \
	tests/sim/disk_faults.cc tests/sim/disk_faults.h \
	tests/sim/durability_oracle.cc tests/sim/durability_oracle.h \
	tests/sim/memory_store.cc tests/sim/memory_store.h \
	tests/sim/node.cc tests/sim/node.h tests/sim/node_checks.cc tests/sim/node_clocks.cc \
	tests/sim/rollback_tracker.cc tests/sim/rollback_tracker.h \
	tests/sim/attached_app.cc tests/sim/attached_app.h \
	tests/sim/random.h tests/sim/recovery_paths.h tests/sim/schedule.h \
	tests/sim/lossy_host.h tests/sim/packet_loss.h tests/sim/path_counts.h \
	tests/sim/peer_network.cc tests/sim/peer_network.h \
	tests/sim/world.cc tests/sim/world.h tests/sim/failure_kind.h
check_LIBRARIES += tests/sim/libworld.a
nodist_tests_sim_libworld_a_SOURCES = tests/sim/libworld_a.parts.cc
EXTRA_tests_sim_libworld_a_SOURCES = $(sim_world)

# The simulator runs the daemon's real kv application on top of memory_store.
sim_world_libs = tests/support/libmemory_env.a src/daemon/kv/libassent_kvmachine.a \
	src/common/codec/libassent_codec.a src/consensus/wire/libassent_wire.a \
	src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS)

check_PROGRAMS += $(sim_program)
sim_runner = \
	tests/sim/worker.cc tests/sim/worker.h \
	tests/sim/campaign.cc tests/sim/campaign.h \
	src/client/libassent/holder.cc src/client/libassent/holder.h \
	tests/sim/claimants.cc tests/sim/claimants.h \
	tests/sim/clients.cc tests/sim/clients.h \
	tests/sim/delivery_checks.cc tests/sim/delivery_checks.h \
	tests/sim/backup_restores.cc tests/sim/backup_restores.h \
	tests/sim/incidents.cc tests/sim/incidents.h tests/sim/result_incidents.cc \
	tests/sim/forced_recovery.cc tests/sim/forced_recovery.h \
	tests/sim/aimed.cc tests/sim/nemesis.cc tests/sim/nemesis.h \
	tests/sim/operator.cc tests/sim/operator.h \
	tests/sim/options.cc tests/sim/options.h \
	tests/sim/planted.h \
	tests/sim/random_setup.cc tests/sim/random_setup.h \
	tests/sim/rare_branches.cc tests/sim/rare_branches.h \
	tests/sim/restores.cc tests/sim/restores.h \
	tests/sim/sessions.cc tests/sim/sessions.h \
	tests/sim/run.cc tests/sim/run.h \
	tests/sim/shrink.cc tests/sim/shrink.h \
	tests/sim/subscribers.cc tests/sim/subscribers.h \
	tests/sim/two_machines.cc tests/sim/two_machines.h \
	tests/sim/fault.cc tests/sim/fault.h \
	tests/sim/watchers.cc tests/sim/watchers.h
nodist_tests_sim_libsim_a_SOURCES = tests/sim/libsim_a.parts.cc
EXTRA_tests_sim_libsim_a_SOURCES = $(sim_runner)
tests_sim_sim_SOURCES = tests/sim/main.cc
sim_libraries = tests/sim/libsim.a tests/sim/libworld.a planted/libgroup.a $(group_dependencies) \
	planted/libledger.a planted/libcore.a tests/lincheck/liblincheck.a $(sim_world_libs)
tests_sim_sim_LDADD = $(sim_libraries) $(MALLOC_LIBS)

check_PROGRAMS += tests/sim/test_disk
nodist_tests_sim_test_disk_SOURCES = tests/sim/test_disk.parts.cc
EXTRA_tests_sim_test_disk_SOURCES = tests/sim/test_disk.cc tests/sim/disk.cc tests/sim/disk.h \
	tests/sim/random.h tests/sim/schedule.h
tests_sim_test_disk_LDADD = tests/support/libmemory_env.a \
	src/consensus/core/libassent_invariants.a src/consensus/repair/libassent_repair.a \
	src/consensus/core/libassent_core.a src/consensus/ledger/libassent_ledger.a \
	src/consensus/wire/libassent_wire.a src/common/base/libassent_base.a $(proto_libs) $(QB_LIBS) \
	$(GTEST_LIBS)

# Golden scenarios. `tests/sim/scenario/scenario_test --rewrite` updates their expected output for
# review.
check_PROGRAMS += tests/sim/scenario/scenario_test
tests_sim_scenario_scenario_test_SOURCES = tests/sim/scenario/runner.cc
tests_sim_scenario_scenario_test_LDADD = tests/sim/libworld.a src/daemon/group/libassent_group.a \
	$(group_dependencies) src/consensus/transport/libassent_transport.a \
	src/consensus/repair/libassent_repair.a src/consensus/core/libassent_invariants.a \
	src/consensus/core/libassent_core.a src/consensus/ledger/libassent_ledger.a $(sim_world_libs)
EXTRA_DIST += \
	tests/sim/scenario/alone.txt \
	tests/sim/scenario/bootstrap.txt \
	tests/sim/scenario/bootstrap_forced.txt \
	tests/sim/scenario/conflict.txt \
	tests/sim/scenario/deposed_master.txt \
	tests/sim/scenario/freshest_ledger.txt \
	tests/sim/scenario/gap.txt \
	tests/sim/scenario/handover.txt \
	tests/sim/scenario/host_gone.txt \
	tests/sim/scenario/hung_applications.txt \
	tests/sim/scenario/hung_attached.txt \
	tests/sim/scenario/hung_disk.txt \
	tests/sim/scenario/large_without_connections.txt \
	tests/sim/scenario/left_and_joined.txt \
	tests/sim/scenario/lost_and_repeated.txt \
	tests/sim/scenario/older_copy.txt \
	tests/sim/scenario/older_copy_of_master.txt \
	tests/sim/scenario/quorum_first.txt \
	tests/sim/scenario/refused_by_all.txt \
	tests/sim/scenario/rejected.txt \
	tests/sim/scenario/rejected_by_one.txt \
	tests/sim/scenario/rejected_handover.txt \
	tests/sim/scenario/restart.txt \
	tests/sim/scenario/slow_disks.txt \
	tests/sim/scenario/slow_voters.txt \
	tests/sim/scenario/view_first.txt
script_tests += tests/sim/scenario/rejects-missing-file
EXTRA_DIST += tests/sim/scenario/rejects-missing-file
scenario_log = tests/sim/scenario/rejects-missing-file.log
$(scenario_log): tests/sim/scenario/scenario_test
