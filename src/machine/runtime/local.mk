# The state machine runtime, which is part of libassent.
machine_sources = \
	src/machine/runtime/arguments.cc src/machine/runtime/arguments.h \
	src/machine/runtime/backup_loader.cc src/machine/runtime/backup_loader.h \
	src/machine/runtime/call_batcher.cc src/machine/runtime/call_batcher.h \
	src/machine/runtime/checkpoint_file.cc src/machine/runtime/checkpoint_file.h \
	src/machine/runtime/checkpoint_pacer.h \
	src/machine/runtime/checkpointer.cc src/machine/runtime/checkpointer.h \
	src/machine/runtime/client_watches.cc src/machine/runtime/client_watches.h \
	src/machine/runtime/coordinator.cc src/machine/runtime/coordinator.h \
	src/machine/runtime/fatal_error.h \
	src/machine/runtime/faults.h \
	src/machine/runtime/forked_job.cc src/machine/runtime/forked_job.h \
	src/machine/runtime/framing.h \
	src/machine/runtime/hash.h \
	src/machine/runtime/interfaces.cc src/machine/runtime/interfaces.h \
	src/machine/runtime/kept_results.cc src/machine/runtime/kept_results.h \
	src/machine/runtime/logger.h \
	src/machine/runtime/machine_api.cc \
	src/machine/runtime/machine_client.cc src/machine/runtime/machine_client.h \
	src/machine/runtime/member_thread.cc src/machine/runtime/member_thread.h \
	src/machine/runtime/output.cc src/machine/runtime/output.h \
	src/machine/runtime/handle_helpers.h \
	src/machine/runtime/parked_watches.cc src/machine/runtime/parked_watches.h \
	src/machine/runtime/protocol.h \
	src/machine/runtime/replay_check.cc src/machine/runtime/replay_check.h \
	src/machine/runtime/replica.cc src/machine/runtime/replica.h \
	src/machine/runtime/result_audit.cc src/machine/runtime/result_audit.h \
	src/machine/runtime/result_cache.h \
	src/machine/runtime/state_machine.cc src/machine/runtime/state_machine.h \
	src/machine/runtime/switch_attempt.cc src/machine/runtime/switch_attempt.h \
	src/machine/runtime/switch_voter.cc src/machine/runtime/switch_voter.h \
	src/machine/runtime/task_monitor.h \
	src/machine/runtime/timers.h \
	src/machine/runtime/versions.cc src/machine/runtime/versions.h

noinst_LTLIBRARIES += src/machine/runtime/libassent_machine.la
src_machine_runtime_libassent_machine_la_CXXFLAGS = $(hidden_cxxflags)
nodist_src_machine_runtime_libassent_machine_la_SOURCES = \
	src/machine/runtime/libassent_machine_la.parts.cc
EXTRA_src_machine_runtime_libassent_machine_la_SOURCES = $(machine_sources)
src_client_libassent_libassent_la_LIBADD += src/machine/runtime/libassent_machine.la \
	src/machine/schema/libassent_schema.la proto/libmachine.la
