# This library contains the parts of the program that need neither a replica nor a server.
noinst_LIBRARIES += src/etcd/program/libetcd_program.a
src_etcd_program_libetcd_program_a_CPPFLAGS = $(etcd_cppflags)
etcd_program_library_sources = \
	src/etcd/program/client_urls.cc src/etcd/program/client_urls.h \
	src/etcd/program/config.cc src/etcd/program/config.h \
	src/etcd/program/endpoint.cc src/etcd/program/endpoint.h
nodist_src_etcd_program_libetcd_program_a_SOURCES = src/etcd/program/libetcd_program_a.parts.cc
EXTRA_src_etcd_program_libetcd_program_a_SOURCES = $(etcd_program_library_sources)

# This library contains the parts of a migration that perform no I/O.
noinst_LIBRARIES += src/etcd/program/libetcd_dump.a
src_etcd_program_libetcd_dump_a_CPPFLAGS = $(etcd_cppflags)
etcd_dump_sources = \
	src/etcd/program/bolt.cc src/etcd/program/bolt.h \
	src/etcd/program/store_dump.cc src/etcd/program/store_dump.h
nodist_src_etcd_program_libetcd_dump_a_SOURCES = src/etcd/program/libetcd_dump_a.parts.cc
EXTRA_src_etcd_program_libetcd_dump_a_SOURCES = $(etcd_dump_sources)
etcd_dump_libs = src/etcd/program/libetcd_dump.a src/etcd/api/libetcd_api.a \
	src/etcd/store/libetcd_store.a $(etcd_base_libs)

dist_man_MANS += man/assent-etcd.8
sbin_PROGRAMS += src/etcd/program/assent-etcd
src_etcd_program_assent_etcd_CPPFLAGS = $(etcd_cppflags)
etcd_program_sources = \
	src/etcd/program/dump_file.cc src/etcd/program/dump_file.h \
	src/etcd/program/main.cc \
	src/etcd/program/migration.cc src/etcd/program/migration.h \
	src/etcd/program/serve.cc src/etcd/program/serve.h
nodist_src_etcd_program_assent_etcd_SOURCES = src/etcd/program/assent_etcd.parts.cc
EXTRA_src_etcd_program_assent_etcd_SOURCES = $(etcd_program_sources)
src_etcd_program_assent_etcd_LDADD = src/etcd/program/libetcd_dump.a \
	src/etcd/program/libetcd_program.a src/etcd/api/libetcd_api.a \
	src/etcd/replica/libetcd_replica.a $(status_library) src/etcd/http/libetcd_http.a \
	src/etcd/disk/libetcd_disk.a src/common/rocks/libassent_rocks.a \
	src/etcd/store/libetcd_store.a $(etcd_base_libs) $(local_settings_libs) \
	src/client/libassent/libassent.la $(tar_libs) $(MALLOC_LIBS)

EXTRA_DIST += init/assent-etcd.service.in init/assent-etcd.sysusers \
	debian/assent-etcd.dirs debian/assent-etcd.docs debian/assent-etcd.install \
	debian/assent-etcd.lintian-overrides debian/assent-etcd.postinst debian/assent-etcd.postrm
CLEANFILES += init/assent-etcd.service

etcd_sysusers_file = $(DESTDIR)$(prefix)/lib/sysusers.d/assent-etcd.conf

install-etcd:
	$(MKDIR_P) '$(DESTDIR)$(sysconfdir)/assent-etcd'
if WITH_SYSTEMD
	$(MKDIR_P) '$(DESTDIR)$(prefix)/lib/sysusers.d'
	$(INSTALL_DATA) $(top_srcdir)/init/assent-etcd.sysusers '$(etcd_sysusers_file)'
endif

uninstall-etcd:
	rm -f '$(etcd_sysusers_file)'
