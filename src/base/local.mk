# version.cc is a separate translation unit, so that a new commit recompiles no other file.
version_sources = src/base/version.cc src/base/version.h
src/base/version_string.h: always
	@$(MKDIR_P) src/base && printf '#define ASSENT_VERSION "%s"\n' \
	    "`$(top_srcdir)/tools/version`" >$@.$$$$ && \
	    { cmp -s $@.$$$$ $@ && rm $@.$$$$ || mv $@.$$$$ $@; }
always:
.PHONY: always
$(filter %version.$(OBJEXT) %version.lo,$(all_objects)): src/base/version_string.h
CLEANFILES += src/base/version_string.h

noinst_LIBRARIES += src/base/libassent_base.a
base_sources = \
	src/base/detached_thread.h \
	src/base/argv.h \
	src/base/base64.h \
	src/base/boot_id.h \
	src/base/clock.cc src/base/clock.h \
	src/base/crc32c.cc src/base/crc32c.h \
	src/base/descriptors.cc src/base/descriptors.h \
	src/base/directory.h \
	src/base/event_fd.cc src/base/event_fd.h \
	src/base/exit_code.h \
	src/base/failure.h \
	src/base/fd.h \
	src/base/file_system_space.h \
	src/base/files.h \
	src/base/hex.h src/base/histogram.h src/base/lifetime.h \
	src/base/quarantine_files.h \
	src/base/snapshot_file.cc src/base/snapshot_file.h \
	src/base/snapshot_header.cc src/base/snapshot_header.h \
	src/base/lease_clock.h \
	src/base/lease_page.h \
	src/base/listening_socket.h \
	src/base/process.h \
	src/base/progress_page.h \
	src/base/log.cc src/base/log.h \
	src/base/loop.cc src/base/loop.h \
	src/base/sequence_map.h \
	src/base/service_manager.cc src/base/service_manager.h \
	src/base/spare_fds.cc src/base/spare_fds.h \
	src/base/ticks.h \
	src/base/users.cc src/base/users.h \
	src/base/worker.cc src/base/worker.h \
	src/base/scoped_signal_block.h
src_base_libassent_base_a_SOURCES = $(version_sources)
nodist_src_base_libassent_base_a_SOURCES = src/base/libassent_base_a.parts.cc
EXTRA_src_base_libassent_base_a_SOURCES = $(base_sources)
