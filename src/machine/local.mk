# The state machine runtime, which is part of libassent.
machine_sources = \
	src/machine/backup_loader.cc src/machine/backup_loader.h \
	src/machine/call_batcher.cc src/machine/call_batcher.h \
	src/machine/checkpoint_file.cc src/machine/checkpoint_file.h \
	src/machine/checkpoint_pacer.h \
	src/machine/checkpointer.cc src/machine/checkpointer.h \
	src/machine/client_watches.cc src/machine/client_watches.h \
	src/machine/coordinator.cc src/machine/coordinator.h \
	src/machine/fatal_error.h \
	src/machine/faults.h \
	src/machine/forked_job.cc src/machine/forked_job.h \
	src/machine/framing.h \
	src/machine/hash.h \
	src/machine/kept_results.cc src/machine/kept_results.h \
	src/machine/logger.h \
	src/machine/machine_api.cc \
	src/machine/machine_client.cc src/machine/machine_client.h \
	src/machine/member_thread.cc src/machine/member_thread.h \
	src/machine/output.cc src/machine/output.h \
	src/machine/handle_helpers.h \
	src/machine/parked_watches.cc src/machine/parked_watches.h \
	src/machine/protocol.h \
	src/machine/replay_check.cc src/machine/replay_check.h \
	src/machine/replica.cc src/machine/replica.h \
	src/machine/result_audit.cc src/machine/result_audit.h \
	src/machine/result_cache.h \
	src/machine/state_machine.cc src/machine/state_machine.h \
	src/machine/switch_attempt.cc src/machine/switch_attempt.h \
	src/machine/switch_voter.cc src/machine/switch_voter.h \
	src/machine/timers.h \
	src/machine/versions.cc src/machine/versions.h

noinst_LTLIBRARIES += src/machine/libassent_machine.la
src_machine_libassent_machine_la_CXXFLAGS = $(hidden_cxxflags)
nodist_src_machine_libassent_machine_la_SOURCES = src/machine/libassent_machine_la.parts.cc
EXTRA_src_machine_libassent_machine_la_SOURCES = $(machine_sources)
