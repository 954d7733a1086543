noinst_LIBRARIES += src/admin/libassent_admin.a
src_admin_libassent_admin_a_CPPFLAGS = $(AM_CPPFLAGS) $(PROTOBUF_CFLAGS) $(ARCHIVE_CFLAGS)
admin_sources = \
	src/admin/archive.cc src/admin/archive.h \
	src/admin/backup.cc src/admin/backup.h \
	src/admin/backup_transfer.cc src/admin/backup_transfer.h \
	src/admin/plan.cc src/admin/plan.h \
	src/admin/restore.cc src/admin/restore.h \
	src/admin/restore_plan.cc src/admin/restore_plan.h \
	src/admin/session.cc src/admin/session.h \
	src/admin/tar_file.cc src/admin/tar_file.h
nodist_src_admin_libassent_admin_a_SOURCES = src/admin/libassent_admin_a.parts.cc
EXTRA_src_admin_libassent_admin_a_SOURCES = $(admin_sources)
