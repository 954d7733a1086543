# The files, addresses and state of this host.
noinst_LIBRARIES += src/admin/host/libassent_host.a
local_host_sources = \
	src/admin/host/deadline.h \
	src/admin/host/host_files.cc src/admin/host/host_files.h \
	src/admin/host/inspection.cc src/admin/host/inspection.h \
	src/admin/host/system.cc src/admin/host/system.h
nodist_src_admin_host_libassent_host_a_SOURCES = src/admin/host/libassent_host_a.parts.cc
EXTRA_src_admin_host_libassent_host_a_SOURCES = $(local_host_sources)
