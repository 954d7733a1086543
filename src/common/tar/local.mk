# The tar files in which backups and reports are stored.
noinst_LIBRARIES += src/common/tar/libassent_tar.a
src_common_tar_libassent_tar_a_SOURCES = src/common/tar/tar_file.cc src/common/tar/tar_file.h
tar_libs = src/common/tar/libassent_tar.a $(ARCHIVE_LIBS)
