# The file format of backups.
noinst_LIBRARIES += src/admin/archive/libassent_archive.a
src_admin_archive_libassent_archive_a_SOURCES = \
	src/admin/archive/archive.cc src/admin/archive/archive.h
