# The targets that ./check runs as its stages. Each of them also works in any build directory.
#
# A target that runs test cases prints "N passed, N failed", which ./check adds up, and reports each
# failure with a line that begins with "again: " and gives the command that repeats it.

EXTRA_DIST += tools/check-debian tools/check-scripts tools/make-in tools/report-stage \
	tools/report-unit-tests tools/run-in-root tools/run-linter tools/search tools/create-root \
	tools/check-python tests/cluster/regression-seeds tests/sim/regression-seeds tools/load-machine

# `make print-NAME` prints a variable, for scripts.
print-%:
	@echo '$($*)'

# ---- Static checks

run_linter = $(abs_top_srcdir)/tools/run-linter

check-format:
	cd $(top_srcdir) && find src include tests bench examples \
	    -regex '.*\.\(cc\|h\|hpp\)' -print0 | \
	    $(run_linter) clang-format xargs -0 -P $(JOBS) -n 10 clang-format --dry-run -Werror || \
	    { echo 'To fix the formatting, run: clang-format -i FILE...'; exit 1; }

check-python:
	$(top_srcdir)/tools/check-python

check-scripts:
	$(top_srcdir)/tools/check-scripts

# Pages that consist of a ".so" request are links to other pages.
check-man:
	grep -LZ '^\.so ' $(top_srcdir)/man/*.[1-8] | \
	    $(run_linter) mandoc xargs -0 mandoc -T lint -W warning

# Without jemalloc, a write costs a third more CPU time.
check-allocator: all
	for program in src/daemon/assentd/assentd src/arbiter/arbiterd/assent-arbiterd; do \
	    readelf -d $$program | grep -q jemalloc || \
	        { echo "$$program is not linked with jemalloc"; exit 1; }; \
	done

# ---- Unit tests and the simulator

# Builds and runs unit tests, and reports their cases: make check-unit [UNIT="core ledger"]
check-unit: $(unit_programs)
	@test -n '$(strip $(unit_programs))' || { echo 'No test program matches UNIT="$(UNIT)".' \
	    'Run "make print-TESTS" for their names.' >&2; exit 1; }
	@rm -f $(unit_programs:=.log) $(unit_programs:=.trs)
	@status=0; $(MAKE) $(AM_MAKEFLAGS) unit-tests || status=1; \
	    $(top_srcdir)/tools/report-unit-tests $(unit_programs) && exit $$status

# These targets are meant for builds with the sanitizers. tests/unit/local.mk lists the exceptions.
check-asan:
	$(MAKE) $(AM_MAKEFLAGS) check-unit TEST_SECONDS=1800 unit_programs='$(asan_tests)'
check-tsan:
	GTEST_FILTER='-$(tsan_excluded_cases)' \
	    $(MAKE) $(AM_MAKEFLAGS) check-unit TEST_SECONDS=1800 unit_programs='$(tsan_tests)'

# Each kind of simulated cluster: the number of seeds, and the variables for "make check-sim".
simulations = 400 450,ARBITERS=1 350,ATTACHED=1 50,STAMPS=1 200,CLAIMS=1 \
	100,CLAIMS=1,ARBITERS=1 50,REPLICATION=cpg 50,REPLICATION=tcp 100,REPLICATION=mixed,ARBITERS=1 \
	100,DELEGATED=1 50,DELEGATED=1,ARBITERS=1 60,INCIDENTS=1 40,INCIDENTS=1,ARBITERS=1 \
	30,BACKUPS=1 30,BACKUPS=1,CLAIMS=1,ARBITERS=1 100,DISKS=1 100,DISKS=1,ARBITERS=1 \
	100,SUBSCRIBERS=1 50,SUBSCRIBERS=1,ATTACHED=1,ARBITERS=1
check-ledger-crashes: tests/unit/consensus/ledger/test_ledger
	LEDGER_SEEDS=2000 $< --gtest_filter='LedgerCrash.*'
.PHONY: check-ledger-crashes
check-simulations: $(sim_program) check-ledger-crashes
	grep '^[^#]' $(top_srcdir)/tests/sim/regression-seeds | xargs -r -L 1 $(sim_program)
	for simulation in $(simulations); do \
	    set -- $$(echo $$simulation | tr , ' '); seeds=$$1; shift; \
	    $(MAKE) $(AM_MAKEFLAGS) check-sim SEEDS=$$seeds "$$@" || exit; \
	    echo "$$seeds passed, 0 failed"; \
	done

# ---- Tests on real clusters, which need root. tests/cluster/pytest.ini describes the markers.

pytest = ASSENT_BUILD='$(abs_top_builddir)' $(PYTHON) -B -m pytest \
	'$(top_srcdir)/tests/cluster/$(CLUSTER_TEST)'
# The tests mostly wait, so two of them run at the same time.
parallel_pytest = $(pytest) --numprocesses 2 --durations 0

# make check-cluster [CLUSTER_TEST=core/test_kill.py] [PYTEST_FLAGS="-k 'master or follower'"]
CLUSTER_TEST =
check-cluster: all
	$(pytest) $(PYTEST_FLAGS)

check-cluster-quick: all
	$(parallel_pytest) -m quick

check-cluster-ci: all
	$(parallel_pytest) -m 'ci and not nemesis'

check-cluster-modes: all
	ASSENT_REPLICATION=cpg $(parallel_pytest) -m quick
	ASSENT_REPLICATION=tcp $(parallel_pytest) -m quick

check-cluster-long: all
	$(parallel_pytest) -m 'not nemesis and not manual and not matrix'

# make check-matrix [OPERATIONS='recover+cut_power'] [PYTEST_FLAGS='-k etcd-arbiter'] [CELLS=4]
CELLS = 4
check-matrix: all
	ASSENT_MATRIX_OPERATIONS='$(OPERATIONS)' \
	    $(pytest) --numprocesses $(CELLS) -m matrix $(PYTEST_FLAGS)

check-nemesis-ci: all
	$(pytest) -m 'nemesis and ci'

check-nemesis-long: all
	$(pytest) -m 'nemesis and not manual'
	grep '^[^#]' $(top_srcdir)/tests/cluster/regression-seeds | while read -r seed test; do \
	    $(MAKE) $(AM_MAKEFLAGS) check-cluster ASSENT_TEST_SEED="$$seed" CLUSTER_TEST="$$test" \
	        </dev/null || exit; \
	done

# ---- The build system and the distribution

check-parallel-make:
	$(top_srcdir)/tests/tools/parallel-make

check-pip: src/client/libassent/libassent.la
	$(top_srcdir)/tests/tools/pip-install src/client/libassent/.libs/libassent.so

# The other stages run the tests, so two of them suffice to show that the tarball's build works.
check-dist: check-pip
	$(MAKE) $(AM_MAKEFLAGS) distcheck TESTS='tests/unit/consensus/core/test_core tests/unit/consensus/wire/test_wire' \
	    DISTCHECK_CONFIGURE_FLAGS="CXX='$(CXX)' CXXFLAGS='$(CXXFLAGS)' LDFLAGS='$(LDFLAGS)'"

# Builds the Debian packages in the source directory and tests them. This target regenerates
# configure, so run it through ./check, which works on a copy of the tree. The RPM packages are only
# compared with them, and rpm cannot check their build dependencies on Debian.
EXTRA_DIST += tests/package/build-and-test
check-package:
	$(MAKE) $(AM_MAKEFLAGS) rpm RPMBUILD_FLAGS="--nodeps --define 'optflags -O0'"
	CXX='$(CXX)' DEB_CXXFLAGS_SET='$(CXXFLAGS)' JOBS=$(JOBS) \
	    $(top_srcdir)/tests/package/build-and-test '$(abs_top_builddir)/rpm/RPMS'

.PHONY: check-allocator check-asan check-cluster check-cluster-ci check-cluster-long \
	check-cluster-quick check-dist check-format check-man check-nemesis-ci check-nemesis-long \
	check-package check-parallel-make check-scripts check-simulations check-tsan \
	check-cluster-modes check-matrix check-pip check-python check-unit
