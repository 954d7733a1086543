# version.cc is a separate translation unit, so that a new commit recompiles no other file.
version_sources = src/common/base/version.cc src/common/base/version.h
src/common/base/version_string.h: always
	@$(MKDIR_P) src/common/base && printf '#define ASSENT_VERSION "%s"\n' \
	    "`$(top_srcdir)/tools/version`" >$@.$$$$ && \
	    { cmp -s $@.$$$$ $@ && rm $@.$$$$ || mv $@.$$$$ $@; }
always:
.PHONY: always
$(filter %version.$(OBJEXT) %version.lo,$(all_objects)): src/common/base/version_string.h
CLEANFILES += src/common/base/version_string.h

noinst_LIBRARIES += src/common/base/libassent_base.a
base_sources = \
	src/common/base/address_lookup.h \
	src/common/base/argv.h \
	src/common/base/base64.h \
	src/common/base/boot_id.h \
	src/common/base/clock.cc src/common/base/clock.h \
	src/common/base/crc32c.cc src/common/base/crc32c.h \
	src/common/base/descriptors.cc src/common/base/descriptors.h \
	src/common/base/detached_thread.h \
	src/common/base/directory.h \
	src/common/base/event_fd.cc src/common/base/event_fd.h \
	src/common/base/exit_code.h \
	src/common/base/failure.h \
	src/common/base/fd.h \
	src/common/base/file_system_space.h \
	src/common/base/file_watch.h \
	src/common/base/files.h \
	src/common/base/unknown_format.h \
	src/common/base/hex.h \
	src/common/base/histogram.h \
	src/common/base/lease_clock.h \
	src/common/base/lifetime.h \
	src/common/base/listening_socket.h \
	src/common/base/log.cc src/common/base/log.h \
	src/common/base/loop.cc src/common/base/loop.h \
	src/common/base/owned.h \
	src/common/base/process.h \
	src/common/base/progress_page.h \
	src/common/base/quarantine_files.h \
	src/common/base/scoped_signal_block.h \
	src/common/base/sequence_map.h \
	src/common/base/service_manager.cc src/common/base/service_manager.h \
	src/common/base/snapshot_file.cc src/common/base/snapshot_file.h \
	src/common/base/snapshot_header.cc src/common/base/snapshot_header.h \
	src/common/base/spare_fds.cc src/common/base/spare_fds.h \
	src/common/base/thread_value.h \
	src/common/base/ticks.h \
	src/common/base/user_lookup.cc src/common/base/user_lookup.h \
	src/common/base/users.cc src/common/base/users.h \
	src/common/base/worker.cc src/common/base/worker.h \
	src/common/base/writeback.h
src_common_base_libassent_base_a_SOURCES = $(version_sources)
nodist_src_common_base_libassent_base_a_SOURCES = src/common/base/libassent_base_a.parts.cc
EXTRA_src_common_base_libassent_base_a_SOURCES = $(base_sources)
