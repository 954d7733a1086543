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
proto_DATA = proto/client.proto proto/host.proto proto/kv.proto proto/machine.proto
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
include tests/tools/local.mk
endif
include bindings/python/local.mk
include doc/local.mk
include tools/unity.mk
include tools/compile-time.mk
include tools/analysis.mk

# `make check`: the unit and scenario tests.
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

# `make everything` builds all programs and tests. `make unit-tests [UNIT="core ledger"]` builds and
# runs only the unit tests whose paths contain one of the words, and writes the results to .trs and
# .log files.
UNIT = /
unit_programs = $(foreach program,$(check_PROGRAMS) $(script_tests), \
	$(if $(strip $(foreach word,$(UNIT),$(findstring $(word),$(program)))),$(program)))
# The slowest targets come first, so that all cores stay busy until the end of the build.
everything: $(slowest_targets) all $(unit_programs)
slowest_tests = tests/unit/consensus/core/test_rules tests/unit/daemon/kv/test_kv_full
unit-tests: $(addsuffix .log,$(filter $(slowest_tests),$(unit_programs)) $(unit_programs))

# The programs that ./demo runs.
demo-programs: src/admin/assentctl/assentctl src/daemon/assentd/assentd \
	examples/allocator/allocator src/admin/try/assent-try src/admin/try/try-loopback.la
.PHONY: demo-programs

include tests/stages.mk

# Simulates a day of administration under load, starting with the programs of an older build:
#   make check-day OLD=DIRECTORY [WORDS="step names"]
check-day: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/cluster/day '$(OLD)' $(WORDS)
.PHONY: check-day

# Runs the soak test on a real cluster: make nemesis [HOURS=N] [HOSTS=2] [SEED=S]
HOURS = 1
HOSTS = 3
nemesis: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/cluster/nemesis --hosts $(HOSTS) \
	    --seconds $$((3600 * $(HOURS))) $(if $(SEED),--seed $(SEED))

# Tests failover with real Pacemaker and PostgreSQL. This target requires root:
#   make check-postgresql-pacemaker [ROUNDS=2] [WORDS="event names"]
EXTRA_DIST += tests/cluster/postgresql-pacemaker
check-postgresql-pacemaker: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/cluster/postgresql-pacemaker \
	    $(ROUNDS:%=--rounds %) $(WORDS)
.PHONY: check-postgresql-pacemaker

# Tests failover with real Patroni and PostgreSQL. This target requires root:
#   make check-patroni [ROUNDS=5] [ASYNC=1] [ETCD=1] [WORDS="event names"]
EXTRA_DIST += tests/cluster/patroni
check-patroni: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/cluster/patroni \
	    $(ROUNDS:%=--rounds %) $(if $(ASYNC),--async) $(if $(ETCD),--etcd) $(WORDS)
.PHONY: check-patroni

# Tests failover with a real Kubernetes control plane, and then runs kubeadm and Kubernetes' storage
# tests unless WORDS selects events. These targets require root:
#   make check-kubernetes [KUBERNETES_BIN=DIRECTORY] [ROUNDS=5] [WORDS="event names"]
#   make check-kubeadm check-kubernetes-storage
EXTRA_DIST += tests/cluster/kubernetes tests/cluster/kubernetes-storage \
	tests/cluster/kubernetes_test_server.go
check-kubernetes: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/cluster/kubernetes \
	    $(ROUNDS:%=--rounds %) $(WORDS)
	test -n '$(WORDS)' || $(MAKE) $(AM_MAKEFLAGS) check-kubeadm
	test -n '$(WORDS)' || $(MAKE) $(AM_MAKEFLAGS) check-kubernetes-storage
check-kubeadm: all
	rm -rf kubeadm-tree
	$(MAKE) $(AM_MAKEFLAGS) install DESTDIR='$(abs_top_builddir)/kubeadm-tree' >/dev/null
	$(top_srcdir)/tests/package/kubeadm kubeadm-tree
	rm -rf kubeadm-tree
check-kubernetes-storage: all
	ASSENT_BUILD='$(abs_top_builddir)' $(top_srcdir)/tests/cluster/kubernetes-storage
.PHONY: check-kubeadm check-kubernetes check-kubernetes-storage

# Tests Patroni and vip-manager under systemd. This target requires root:
#   make check-vip-manager DEBS="FILE..." [RELEASE=bookworm] [ETCD=1]
EXTRA_DIST += tests/package/vip-manager
check-vip-manager:
	$(top_srcdir)/tests/package/vip-manager $(RELEASE:%=--release %) $(if $(ETCD),--etcd) \
	    $(DEBS)
.PHONY: check-vip-manager

# These targets test the Debian packages on hosts that boot systemd, and require root. FROM, TO and
# DEBIAN13 each name a commit or a directory of .deb files. LIMIT is the maximum time that a request
# may take.
#   make check-upgrade [FROM=COMMIT] [TO=HEAD] [DEBIAN13=HEAD|no] [LIMIT=SECONDS]
#   make check-readme check-operations check-migration [TO=HEAD]
check-upgrade:
	$(top_srcdir)/tests/package/upgrade $(FROM:%=--from %) $(TO:%=--to %) \
	    $(DEBIAN13:%=--debian13 %) $(LIMIT:%=--limit %)
check-readme:
	$(top_srcdir)/tests/package/readme $(TO)
check-operations:
	$(top_srcdir)/tests/package/operations $(TO)
check-migration:
	$(top_srcdir)/tests/package/migration $(FROM:%=--from %) $(TO:%=--to %)
EXTRA_DIST += tests/package/kubeadm tests/package/lab tests/package/migration \
	tests/package/operations
.PHONY: check-migration check-operations check-readme check-upgrade

# Tests the procedures in doc/how-to/pcs.md with the real pcs and crmsh:
#   make check-cluster-tools [TO=HEAD] [WORDS="pcs existing crmsh"]
check-cluster-tools:
	$(top_srcdir)/tests/package/cluster-tools $(TO:%=--packages %) $(WORDS)
.PHONY: check-cluster-tools
EXTRA_DIST += tests/package/cluster-tools tests/package/datacenter.py tests/package/journal.py
EXTRA_DIST += tests/package/hosts.py tests/package/load tests/package/prepare tests/package/readme \
	tests/package/upgrade tests/package/versions debian/assent-arbiter.lintian-overrides \
	debian/assent-arbiter.postrm debian/assent.lintian-overrides \
	debian/libassent1.lintian-overrides

# Runs the cluster simulator with many random seeds:
#   make check-sim [SEEDS=N START=N JOBS=N | SEED=N] [ARBITERS=1] [ATTACHED=1] [CLAIMS=1]
check-sim: $(sim_program)
	ASSENT_COMMIT=`git -C $(top_srcdir) describe --always --dirty 2>/dev/null` $(sim_program) \
	    $(SIM_FLAGS)

# Checks that the recorded seed of each mutant catches it, and writes the results to mutants.md in
# the build directory. record-mutants searches for a new seed where necessary.
#   make check-mutants [MUTANTS="a b"]
#   make record-mutants [MUTANTS="a b"] [MUTANT_SEEDS=N]
MUTANTS =
MUTANT_SEEDS = 10000
CLEANFILES += mutants.md
run_mutants = $(top_srcdir)/tools/mutants --sim $(sim_program) --jobs $(JOBS) --write mutants.md
check-mutants: $(sim_program)
	$(run_mutants) $(MUTANTS)
record-mutants: $(sim_program)
	$(run_mutants) --record --seeds $(MUTANT_SEEDS) $(MUTANTS)

# Runs each fuzz target for FUZZ_SECONDS, with JOBS targets in parallel:
#   make fuzz [fuzz_targets="message kv"] [FUZZ_SECONDS=600]
# This requires `configure --enable-fuzz CXX=clang++`. `make fuzz-merge` adds the newly found inputs
# to the corpus in the source tree. `make check-corpus` only replays that corpus, for which
# `--enable-asan CXX=clang++` is sufficient.
FUZZ_SECONDS = 60
fuzz_targets = $(fuzz_programs:tests/fuzz/fuzz_%=%)
fuzz_run = $(sanitizer_options) FUZZ_JOBS=$(JOBS) $(top_srcdir)/tests/fuzz/run
fuzz-programs: $(fuzz_seeds) $(fuzz_targets:%=tests/fuzz/fuzz_%)
check-corpus: fuzz-programs
	$(fuzz_run) replay $(fuzz_targets)
if WITH_FUZZ
fuzz: fuzz-programs
	$(fuzz_run) fuzz $(FUZZ_SECONDS) $(fuzz_targets)
fuzz-merge: fuzz-programs
	$(fuzz_run) merge $(fuzz_targets)
else
fuzz fuzz-merge:
	@echo 'This build is not instrumented for fuzzing. Run: tools/make-in fuzz $@' >&2; exit 1
endif

clean-local:
	rm -rf fuzz-work html planted rpm site-sources

.PHONY: everything unit-tests check-mutants \
	record-mutants nemesis check-sim check-corpus fuzz fuzz-merge fuzz-programs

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
dist_ocf_SCRIPTS = integrations/pacemaker/claim integrations/pacemaker/master \
	integrations/pacemaker/postgresql
dist_pkglibexec_SCRIPTS = integrations/ctdb/ctdb-lock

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
	debian/changelog debian/control debian/copyright debian/libassent-dev.install \
	debian/libassent1.install debian/python3-assent.install debian/rules debian/source/format \
	tests/package/run tests/package/units
EXTRA_DIST += debian/assent-exporter.install debian/assent-exporter.lintian-overrides \
	debian/assent-exporter.postinst debian/assent-gateway.install \
	debian/assent-gateway.lintian-overrides debian/assent-gateway.postinst
EXTRA_DIST += README.md CONTRIBUTING.md COPYING autogen.sh demo .ci/run tools/install-deps \
	tools/layers tools/mutants tests/sim/mutant-seeds tools/version NEWS tools/python-site-dir \
	pyproject.toml tools/check-fresh tools/restrict-programs tools/summarize-failure \
	tools/debian-mirror .clang-format .clang-tidy .flake8 .shellcheckrc tests/cluster/conftest.py \
	tests/cluster/pytest.ini tests/cluster/assentcluster
# The script ./check is not in EXTRA_DIST, because make would run the target of the same name.
dist-hook:
	cp -p $(top_srcdir)/check '$(distdir)'
	$(top_srcdir)/tools/version >'$(distdir)/.version'
AM_DISTCHECK_CONFIGURE_FLAGS = --with-initdir='$${prefix}/etc/init.d'

# ---- RPM packages, which are written to rpm/RPMS and rpm/SRPMS: make rpm [RPMBUILD_FLAGS=--nodeps]
EXTRA_DIST += assent.spec.in tests/package/rpm
rpm: dist
	$(MKDIR_P) rpm
	$(SED) -e "s/[@]version[@]/$$($(top_srcdir)/tools/version)/" -e 's/[@]distdir[@]/$(distdir)/' \
	    -e "s/[@]date[@]/$$(LC_ALL=C date '+%a %b %d %Y')/" \
	    $(top_srcdir)/assent.spec.in >rpm/assent.spec
	env -u MAKEFLAGS -u MAKELEVEL rpmbuild -ba --define '_topdir $(abs_top_builddir)/rpm' \
	    --define '_sourcedir $(abs_top_builddir)' $(RPMBUILD_FLAGS) rpm/assent.spec
.PHONY: rpm
