# This library contains the parts of the program that need neither a replica nor a server.
noinst_LIBRARIES += src/programs/etcd/libetcd_program.a
src_programs_etcd_libetcd_program_a_CPPFLAGS = $(etcd_cppflags)
etcd_program_library_sources = \
	src/programs/etcd/client_urls.cc src/programs/etcd/client_urls.h \
	src/programs/etcd/config.cc src/programs/etcd/config.h \
	src/programs/etcd/endpoint.cc src/programs/etcd/endpoint.h \
	src/programs/etcd/host_checks.cc src/programs/etcd/host_checks.h
nodist_src_programs_etcd_libetcd_program_a_SOURCES = src/programs/etcd/libetcd_program_a.parts.cc
EXTRA_src_programs_etcd_libetcd_program_a_SOURCES = $(etcd_program_library_sources)

# This library contains the parts of a migration that perform no I/O.
noinst_LIBRARIES += src/programs/etcd/libetcd_dump.a
src_programs_etcd_libetcd_dump_a_CPPFLAGS = $(etcd_cppflags)
etcd_dump_sources = \
	src/programs/etcd/bolt.cc src/programs/etcd/bolt.h \
	src/programs/etcd/import_plan.cc src/programs/etcd/import_plan.h \
	src/programs/etcd/store_dump.cc src/programs/etcd/store_dump.h
nodist_src_programs_etcd_libetcd_dump_a_SOURCES = src/programs/etcd/libetcd_dump_a.parts.cc
EXTRA_src_programs_etcd_libetcd_dump_a_SOURCES = $(etcd_dump_sources)
etcd_dump_libs = src/programs/etcd/libetcd_dump.a src/etcd/api/libetcd_api.a \
	src/etcd/store/libetcd_store.a $(etcd_base_libs)

sbin_PROGRAMS += src/programs/etcd/assent-etcd
src_programs_etcd_assent_etcd_CPPFLAGS = $(etcd_cppflags)
etcd_program_sources = \
	src/programs/etcd/dump_file.cc src/programs/etcd/dump_file.h \
	src/programs/etcd/fencer.cc src/programs/etcd/fencer.h \
	src/programs/etcd/grpc_client.cc src/programs/etcd/grpc_client.h \
	src/programs/etcd/lease_holders.cc src/programs/etcd/lease_holders.h \
	src/programs/etcd/main.cc \
	src/programs/etcd/migration.cc src/programs/etcd/migration.h \
	src/programs/etcd/serve.cc src/programs/etcd/serve.h
nodist_src_programs_etcd_assent_etcd_SOURCES = src/programs/etcd/assent_etcd.parts.cc
EXTRA_src_programs_etcd_assent_etcd_SOURCES = $(etcd_program_sources)
src_programs_etcd_assent_etcd_LDADD = src/programs/etcd/libetcd_dump.a \
	src/programs/etcd/libetcd_program.a src/etcd/api/libetcd_api.a \
	src/etcd/replica/libetcd_replica.a $(status_library) src/etcd/http/libetcd_http.a \
	src/etcd/disk/libetcd_disk.a src/rocks/libassent_rocks.a src/etcd/store/libetcd_store.a \
	$(etcd_base_libs) $(local_settings_libs) src/libassent/libassent.la $(MALLOC_LIBS)

EXTRA_DIST += init/assent-etcd.service.in init/assent-etcd.sysusers \
	debian/assent-etcd.dirs debian/assent-etcd.docs debian/assent-etcd.install \
	debian/assent-etcd.maintscript \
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
