# The project has a single, non-recursive Makefile. Each directory lists its sources in a local.mk
# file, with paths relative to the top directory.
ACLOCAL_AMFLAGS = -I m4
ARFLAGS = cr

# The build directory is added with -isystem to suppress warnings in code that protoc generates.
AM_CPPFLAGS = -I$(top_srcdir)/src -I$(top_builddir)/src -I$(top_srcdir)/include -I$(top_srcdir) \
	-isystem $(top_builddir) $(ASSENT_CPPFLAGS) $(ARCHIVE_CFLAGS) $(CPG_CFLAGS) $(GNUTLS_CFLAGS) \
	$(MICROHTTPD_CFLAGS) $(PROTOBUF_CFLAGS) $(PUGIXML_CFLAGS) $(QB_CFLAGS)
AM_CXXFLAGS = $(ASSENT_CXXFLAGS)
AM_LDFLAGS = $(ASSENT_LDFLAGS)

bin_PROGRAMS =
sbin_PROGRAMS =
pkglibexec_PROGRAMS =
noinst_PROGRAMS =
noinst_LIBRARIES =
lib_LTLIBRARIES =
check_PROGRAMS =
check_LIBRARIES =
dist_man_MANS =
script_tests =
EXTRA_LIBRARIES =
EXTRA_PROGRAMS =
EXTRA_DIST =
CLEANFILES =

# Automake's standard targets start further make processes, which do not know about each other's
# jobs and could build the same file at the same time. If such a target is given together with other
# goals, the goals are therefore made one at a time. Each goal still runs its own jobs in parallel.
recursive_goals = check clean dist distcheck install install-strip uninstall
$(if $(and $(filter $(recursive_goals),$(MAKECMDGOALS)),$(word 2,$(MAKECMDGOALS))),.NOTPARALLEL):

# ---- Protocol buffers. protoc generates proto/NAME.pb.cc and proto/NAME.pb.h in the build
# directory from proto/NAME.proto.
protos = proto/arbiter.proto proto/arbiterd.proto proto/client.proto proto/entry.proto \
	proto/host.proto proto/kv.proto proto/machine.proto proto/peer.proto proto/restore.proto \
	proto/settings.proto proto/agent.proto proto/members.proto
etcd_protos = proto/etcd.proto proto/etcd_store.proto
all_protos = $(protos) $(etcd_protos)
generated = $(all_protos:.proto=.pb.cc) $(all_protos:.proto=.pb.h)
EXTRA_DIST += $(all_protos)
# The client protocol, for clients that do not use libassent.
protodir = $(includedir)/assent/proto
proto_DATA = proto/client.proto proto/kv.proto proto/machine.proto
CLEANFILES += $(generated)

proto/%.pb.cc proto/%.pb.h: $(top_srcdir)/proto/%.proto
	$(AM_V_GEN)$(MKDIR_P) proto && $(PROTOC) --proto_path=$(top_srcdir) --cpp_out=. $<

# Every object waits for the generated headers, so that any single target builds in a clean tree.
# BUILT_SOURCES is not used for this, because automake honours it only for all, check and install.
all_objects = $(sort $(foreach variable,$(filter %_OBJECTS,$(.VARIABLES)),$($(variable))))
$(all_objects): | $(generated)

# The generated sources that libassent links have their own libraries. All others are compiled as
# one file.
libassent_protos = proto/client.pb.cc proto/kv.pb.cc proto/machine.pb.cc
proto/others.cc: $(generated) Makefile
	$(AM_V_GEN)printf '#include "%s"\n' \
	    $(filter-out $(libassent_protos),$(protos:.proto=.pb.cc)) >$@
CLEANFILES += proto/others.cc
# Flags for code that is linked into libassent, which must export only the functions of assent.h.
hidden_cxxflags = $(AM_CXXFLAGS) -fvisibility=hidden -fvisibility-inlines-hidden
proto_cxxflags = $(hidden_cxxflags) -w
noinst_LTLIBRARIES = proto/libclient.la proto/libkv.la proto/libmachine.la proto/libothers.la
nodist_proto_libmachine_la_SOURCES = proto/machine.pb.cc
proto_libmachine_la_CXXFLAGS = $(proto_cxxflags)
nodist_proto_libkv_la_SOURCES = proto/kv.pb.cc
proto_libkv_la_CXXFLAGS = $(proto_cxxflags)
nodist_proto_libclient_la_SOURCES = proto/client.pb.cc
proto_libclient_la_CXXFLAGS = $(proto_cxxflags)
nodist_proto_libothers_la_SOURCES = proto/others.cc
proto_libothers_la_CXXFLAGS = $(proto_cxxflags)
proto_libs = proto/libothers.la proto/libkv.la proto/libclient.la $(PROTOBUF_LIBS)

# ---- The nine parts
EXTRA_DIST += src/admin/README.md src/arbiter/README.md src/client/README.md src/common/README.md \
	src/consensus/README.md src/corosync/README.md src/daemon/README.md src/etcd/README.md \
	src/machine/README.md
include src/common/local.mk
include src/consensus/local.mk
include src/corosync/local.mk
include src/client/local.mk
include src/arbiter/local.mk
include src/daemon/local.mk
include src/admin/local.mk
if WITH_MACHINE
include src/machine/local.mk
endif
if WITH_ETCD
include src/etcd/local.mk
endif

include bench/generator/local.mk
include include/local.mk
include cmake/local.mk
include examples/local.mk

if WITH_TESTS
include tests/support/local.mk
include tests/unit/local.mk
include tests/lincheck/local.mk
include tests/sim/local.mk
include tests/sim/unit/local.mk
include tests/sim/model/local.mk
include tests/fuzz/local.mk
include tests/cluster/local.mk
include bench/local.mk
include tests/abi/local.mk
include tests/manual/local.mk
include tests/python/local.mk
include tests/tools/local.mk
endif
include bindings/python/local.mk
include doc/local.mk
include tools/unity.mk
include tools/compile-time.mk
include tools/analysis.mk

# ---- Unit tests. ./check runs all other tests.
TESTS = $(check_PROGRAMS) $(script_tests)
sanitizer_options = ASAN_OPTIONS=detect_stack_use_after_return=1 UBSAN_OPTIONS=print_stacktrace=1 \
	TSAN_OPTIONS='halt_on_error=1:suppressions=$(abs_top_srcdir)/tests/tsan-suppressions'
AM_TESTS_ENVIRONMENT = export ASSENT_SOURCE='$(abs_top_srcdir)' $(sanitizer_options);
if !WITH_MACHINE
AM_TESTS_ENVIRONMENT += export ASSENT_WITHOUT_MACHINE=1;
endif
TEST_SECONDS = 600
LOG_COMPILER = $(top_srcdir)/tests/within
AM_LOG_FLAGS = $(TEST_SECONDS)
EXTRA_DIST += tests/tsan-suppressions tests/within

UNIT =
unit_programs = $(strip $(foreach program,$(TESTS), \
	$(if $(strip $(foreach word,$(or $(UNIT),/),$(findstring $(word),$(program)))),$(program))))
slowest_tests = tests/unit/consensus/core/test_rules tests/unit/daemon/kv/test_kv_full
unit_logs = $(addsuffix .log,$(filter $(slowest_tests),$(unit_programs)) \
	$(filter-out $(slowest_tests),$(unit_programs)))
list_unit_tests = echo 'make check UNIT="WORD..." runs the tests whose paths contain a word:'; \
	printf '  %s\n' $(sort $(TESTS)); $(if $(filter-out help -h --help,$(UNIT)), \
	echo 'No test matches "$(UNIT)".' >&2; exit 1)
run_unit_tests = rm -f $(unit_logs) $(unit_logs:.log=.trs); status=0; \
	$(MAKE) $(AM_MAKEFLAGS) $(unit_logs) || status=1; \
	$(top_srcdir)/tools/report-unit-tests $(unit_programs) && exit $$status

# Replaces the last step of Automake's `make check`. ./check runs only this step, so that it builds
# no more than the selected tests.
AUTOMAKE_OPTIONS = -Wno-override
check-TESTS: $(if $(UNIT),$(unit_programs),everything)
	+@$(if $(unit_programs),$(run_unit_tests),$(list_unit_tests))

everything: all $(TESTS)
.PHONY: bench-programs everything fuzz-programs

# The programs that ./demo runs.
demo-programs: src/admin/assentctl/assentctl src/daemon/assentd/assentd \
	examples/allocator/allocator src/admin/try/assent-try src/admin/try/try-loopback.la \
	src/client/sqlite/libassent-sqlite.la
.PHONY: demo-programs

# `make print-NAME` prints a variable, for scripts.
print-%:
	@echo '$($*)'

clean-local:
	rm -rf fuzz-work html mutants.md planted rpm site-sources

# ---- Service units, configuration files and other system integration
init_substitute = $(AM_V_GEN)$(MKDIR_P) init && $(SED) -e 's,[@]sbindir[@],$(sbindir),g' -e \
	's,[@]bindir[@],$(bindir),g' -e 's,[@]sysconfdir[@],$(sysconfdir),g' $< >$@
init_templates = init/assent-arbiterd.service.in init/assent-exporter.service.in \
	init/assent-agent.service.in init/assent-backup.service.in init/assent-gateway.service.in \
	init/assent-report.service.in init/assentd.service.in init/assentd.sysv.in
EXTRA_DIST += $(init_templates) init/assentd.default init/assent.sysusers init/assent.tmpfiles \
	init/assent.uidgid init/assent-arbiterd.default init/assent-arbiter.sysusers \
	init/assent-arbiter.tmpfiles init/assent-exporter.default init/assent-exporter.sysusers \
	init/assent-gateway.default init/assent-gateway.sysusers init/corosync-qdevice.conf
CLEANFILES += init/assent-arbiterd.service init/assent-exporter.service init/assent-report.service \
	init/assent-agent.service init/assent-backup.service init/assent-gateway.service \
	init/assentd.service init/assentd.sysv

init/%.service: $(top_srcdir)/init/%.service.in Makefile
	$(init_substitute)
init/assentd.sysv: $(top_srcdir)/init/assentd.sysv.in Makefile
	$(init_substitute)

if WITH_SYSTEMD
nodist_systemdsystemunit_DATA = init/assent-arbiterd.service init/assent-exporter.service \
	init/assent-agent.service init/assentd.service init/assent-backup.service \
	init/assent-report.service $(gateway_service:%=init/%.service)
dist_systemdsystemunit_DATA = init/assent-backup.timer init/assent-report.timer
if WITH_ETCD
nodist_systemdsystemunit_DATA += init/assent-etcd.service
dist_systemdsystemunit_DATA += init/assent-etcd.socket
endif
qdevice_dropin_dir = $(systemdsystemunitdir)/corosync-qdevice.service.d
endif
if WITH_SYSV
all-local: init/assentd.sysv
endif

# The list of commands that `sos report` runs.
sosdir = $(sysconfdir)/sos/extras.d
dist_sos_DATA = init/sos/assent

# The Pacemaker resource agents and the CTDB cluster lock helper.
dist_ocf_SCRIPTS = integrations/pacemaker/lock integrations/pacemaker/master \
	integrations/pacemaker/postgresql
dist_pkglibexec_SCRIPTS = integrations/ctdb/ctdb-lock
EXTRA_DIST += integrations/ansible

# The shell completion scripts are generated by assentctl.
bashcompletiondir = $(datadir)/bash-completion/completions
zshcompletiondir = $(datadir)/zsh/site-functions
install-data-hook: src/admin/assentctl/assentctl
	$(MKDIR_P) '$(DESTDIR)$(bashcompletiondir)' '$(DESTDIR)$(zshcompletiondir)'
	src/admin/assentctl/assentctl completion bash >'$(DESTDIR)$(bashcompletiondir)/assentctl'
	src/admin/assentctl/assentctl completion zsh >'$(DESTDIR)$(zshcompletiondir)/_assentctl'

install-exec-local: install-try

# These two targets do nothing if assent-etcd is not built.
.PHONY: install-etcd uninstall-etcd

install-data-local: install-etcd install-python
	$(MKDIR_P) '$(DESTDIR)$(sysconfdir)/default'
	for daemon in assentd assent-arbiterd assent-exporter $(gateway_service); do \
	    test -e '$(DESTDIR)$(sysconfdir)/default/'$$daemon || \
	        $(INSTALL_DATA) $(top_srcdir)/init/$$daemon.default \
	    '$(DESTDIR)$(sysconfdir)/default/'$$daemon || exit; \
	done
	$(MKDIR_P) '$(DESTDIR)$(sysconfdir)/assent' '$(DESTDIR)$(sysconfdir)/corosync/uidgid.d'
	$(INSTALL_DATA) $(top_srcdir)/init/assent.uidgid \
	    '$(DESTDIR)$(sysconfdir)/corosync/uidgid.d/assent'
if WITH_SYSTEMD
	$(MKDIR_P) '$(DESTDIR)$(prefix)/lib/sysusers.d' '$(DESTDIR)$(prefix)/lib/tmpfiles.d'
	for name in assent assent-arbiter; do \
	    $(INSTALL_DATA) $(top_srcdir)/init/$$name.sysusers \
	    '$(DESTDIR)$(prefix)/lib/sysusers.d/'$$name.conf && \
	    $(INSTALL_DATA) $(top_srcdir)/init/$$name.tmpfiles \
	    '$(DESTDIR)$(prefix)/lib/tmpfiles.d/'$$name.conf || exit; \
	done
	for name in assent-exporter $(gateway_service); do \
	    $(INSTALL_DATA) $(top_srcdir)/init/$$name.sysusers \
	    '$(DESTDIR)$(prefix)/lib/sysusers.d/'$$name.conf || exit; \
	done
	$(MKDIR_P) '$(DESTDIR)$(qdevice_dropin_dir)'
	$(INSTALL_DATA) $(top_srcdir)/init/corosync-qdevice.conf \
	    '$(DESTDIR)$(qdevice_dropin_dir)/assent.conf'
endif
if WITH_SYSV
	$(MKDIR_P) '$(DESTDIR)$(sysvinitdir)'
	$(INSTALL_SCRIPT) init/assentd.sysv '$(DESTDIR)$(sysvinitdir)/assentd'
endif

uninstall-local: uninstall-etcd uninstall-python uninstall-try
	rm -f '$(DESTDIR)$(bashcompletiondir)/assentctl' '$(DESTDIR)$(zshcompletiondir)/_assentctl'
	rm -f '$(DESTDIR)$(sysconfdir)/default/assentd' \
	    '$(DESTDIR)$(sysconfdir)/corosync/uidgid.d/assent'
	rm -f '$(DESTDIR)$(sysconfdir)/default/assent-arbiterd'
	for name in assent-exporter $(gateway_service); do \
	    rm -f '$(DESTDIR)$(sysconfdir)/default/'$$name \
	    '$(DESTDIR)$(prefix)/lib/sysusers.d/'$$name.conf; \
	done
	rm -f '$(DESTDIR)$(prefix)/lib/sysusers.d/assent.conf' \
	    '$(DESTDIR)$(prefix)/lib/tmpfiles.d/assent.conf'
	rm -f '$(DESTDIR)$(prefix)/lib/sysusers.d/assent-arbiter.conf' \
	    '$(DESTDIR)$(prefix)/lib/tmpfiles.d/assent-arbiter.conf'
	test '$(sysvinitdir)' = no || rm -f '$(DESTDIR)$(sysvinitdir)/assentd'
if WITH_SYSTEMD
	rm -f '$(DESTDIR)$(qdevice_dropin_dir)/assent.conf'
endif

# ---- Manual pages
include man/local.mk

# ---- Files for the source tarball
EXTRA_DIST += debian/assent-arbiter.install debian/assent-arbiter.postinst debian/assent.dirs \
	debian/assent.docs debian/assent.install debian/assent.preinst debian/assent.postrm \
	debian/assent.prerm \
	debian/changelog debian/control debian/copyright debian/libassent-dev.install \
	debian/libassent1.install debian/python3-assent.install debian/rules debian/source/format
EXTRA_DIST += debian/assent-exporter.install debian/assent-exporter.lintian-overrides \
	debian/assent-exporter.postinst debian/assent-gateway.install \
	debian/assent-gateway.lintian-overrides debian/assent-gateway.postinst
EXTRA_DIST += README.md CONTRIBUTING.md COPYING autogen.sh demo .ci/run tools/install-deps \
	tools/layers tools/mutants tests/sim/mutant-seeds tools/version NEWS tools/python-site-dir \
	pyproject.toml tools/check-fresh tools/restrict-programs tools/summarize-failure \
	tools/debian-mirror tools/lend-compiler \
	.clang-format .clang-tidy .flake8 .shellcheckrc tests/cluster/conftest.py \
	tests/cluster/pytest.ini tests/cluster/assentcluster
EXTRA_DIST += debian/assent-arbiter.lintian-overrides debian/assent-arbiter.postrm \
	debian/assent.lintian-overrides debian/libassent1.lintian-overrides
EXTRA_DIST += tests/cluster/kubernetes tests/cluster/kubernetes-storage \
	tests/cluster/kubernetes_test_server.go tests/cluster/patroni \
	tests/cluster/postgresql-pacemaker tests/cluster/regression-seeds tests/package \
	tests/sim/campaigns tests/sim/known-failures tests/sim/regression-seeds \
	tests/stages.sh tools/build-packages tools/check-debian tools/create-sysroot tools/emulate-arm64 \
	tools/check-python tools/check-scripts tools/create-root tools/load-machine tools/make-in \
	tools/report-stage tools/report-unit-tests tools/run-in-root tools/run-linter tools/search
# The script ./check is not in EXTRA_DIST, because make would run the target of the same name.
dist-hook:
	cp -p $(top_srcdir)/check '$(distdir)'
	$(top_srcdir)/tools/version >'$(distdir)/.version'
AM_DISTCHECK_CONFIGURE_FLAGS = --with-initdir='$${prefix}/etc/init.d'

# ---- RPM packages, which are written to rpm/RPMS and rpm/SRPMS: make rpm [RPMBUILD_FLAGS=--nodeps]
EXTRA_DIST += assent.spec.in
rpm: dist
	$(MKDIR_P) rpm
	$(SED) -e "s/[@]version[@]/$$($(top_srcdir)/tools/version)/" -e 's/[@]distdir[@]/$(distdir)/' \
	    -e "s/[@]date[@]/$$(LC_ALL=C date '+%a %b %d %Y')/" \
	    $(top_srcdir)/assent.spec.in >rpm/assent.spec
	env -u MAKEFLAGS -u MAKELEVEL rpmbuild -ba --define '_topdir $(abs_top_builddir)/rpm' \
	    --define '_sourcedir $(abs_top_builddir)' $(RPMBUILD_FLAGS) rpm/assent.spec
.PHONY: rpm
