#!/bin/bash
# The stages of ./check, which derives its help from this file. The function stage_NAME runs with
# "set -e" in the caller's directory, and uses the configuration "quick" unless it calls `use`.
#
# A stage that runs test cases prints "N passed, N failed", which ./check adds up, and reports each
# failure with a line that begins with "again: " and gives the command that repeats it.
# shellcheck disable=SC2016 # make expands the variables in single quotes.
# shellcheck disable=SC2034,SC2119,SC2120,SC2154 # ./check shares variables and passes arguments.

# tests/cluster/pytest.ini describes the markers. If `wrapper` is set, that program starts pytest.
run_pytest() {
    ASSENT_BUILD=$build_dir in_build env -C "$top/tests/cluster" ${wrapper:+"$wrapper"} \
        "${PYTHON:-/usr/bin/python3}" -B -m pytest "${@#tests/cluster/}"
}

# The cluster tests mostly wait, so several of them run at the same time. With "loadgroup", a worker
# takes one test at a time, so that all workers finish together.
run_marked_tests() {
    build all
    run_pytest --numprocesses "${workers:-2}" --dist loadgroup --durations 0 -m "$@"
}

run_cluster_script() {
    build all
    ASSENT_BUILD=$build_dir within "$top/tests/cluster/$1" "${@:2}"
}

run_simulator() {
    ASSENT_COMMIT=$(git -C "$top" describe --always --dirty 2>/dev/null) \
        within "$build_dir/tests/sim/sim" --jobs "$JOBS" "$@"
}

# run_campaigns [SIMULATOR-OPTION...]
run_campaigns() {
    local ledger_test=tests/unit/consensus/ledger/test_ledger
    build tests/sim/sim tests/sim/unit/test_sim "$ledger_test"
    ASSENT_SOURCE=$top in_build tests/sim/unit/test_sim
    LEDGER_SEEDS=2000 in_build "$ledger_test" --gtest_filter='LedgerCrash.*'
    grep '^[^#]' "$top/tests/sim/regression-seeds" | in_build xargs -r -L 1 -P "$JOBS" tests/sim/sim
    run_simulator --campaigns "$top/tests/sim/campaigns" "$@"
}

# run_fuzzers "MODE [SECONDS]" [TARGET...]
# shellcheck disable=SC2086 # Each word is one argument.
run_fuzzers() {
    local targets=${*:2} options
    build fuzz-programs ${targets:+"fuzz_targets=$targets"}
    options=$(print_variable sanitizer_options)
    targets=${targets:-$(print_variable fuzz_targets)}
    in_build env $options "$top/tests/fuzz/run" $1 ${targets:?}
}

section check "Stages of ./check [tools/install-deps check]"

stage build "compile the programs"
stage_build() {
    build all
    # Without jemalloc, a write costs a third more CPU time.
    for program in src/daemon/assentd/assentd src/arbiter/arbiterd/assent-arbiterd; do
        readelf -d "$build_dir/$program" | grep -q jemalloc ||
            { echo "$program is not linked with jemalloc" && exit 1; }
    done
}

unit_tests='TESTS=$(filter-out $(planted_programs),$(check_PROGRAMS)) $(script_tests)'

stage tests "compile the tests, except for the simulator"
stage_tests() { build everything "$unit_tests"; }

stage "quick ..." "each capability once on a real cluster [root]"
stage_quick() { time_limit=1800 run_marked_tests quick "$@"; }

stage "unit ..." "the unit tests, or those whose paths contain one of the given words"
stage_unit() { time_limit=1800 make_in check-TESTS UNIT="$*" "$unit_tests"; }

section lint "Stages of ./check lint [tools/install-deps lint]"

stage format "clang-format"
stage_format() {
    cd "$top" || exit
    tools/list-sources c | grep -v '\.c$' | within \
        tools/run-linter clang-format xargs -P "$JOBS" -n 10 clang-format --dry-run -Werror ||
        { echo 'To fix the formatting, run: clang-format -i FILE...' && exit 1; }
}

stage scripts "shellcheck, and the direction of the includes"
stage_scripts() { within "$top/tools/check-scripts"; }

stage "python [--fix]" "black, flake8 and mypy"
stage_python() { within "$top/tools/check-python" "$@"; }

stage tidy-new "clang-tidy on the C and C++ files that were added after 1.0.0-rc1"
stage_tidy-new() { make_in --keep-going tidy-new; }

stage man "mandoc's checks of the manual pages"
stage_man() {
    # Pages that consist of a ".so" request are links to other pages.
    grep -LZ '^\.so ' "$top"/man/*.[1-8] |
        within "$top/tools/run-linter" mandoc xargs -0 mandoc -T lint -W warning
}

stage paths "the files that the documentation names"
stage_paths() { within "$top/tools/check-paths"; }

section ci "./check ci adds [tools/install-deps ci]"

stage "sim ..." "2,560 simulated clusters, or those that the options select"
stage_sim() {
    if (($#)); then make_in tests/sim/sim && run_simulator "$@"; else run_campaigns; fi
}

stage "mutants ..." "the simulator against deliberate bugs; --record finds new seeds"
stage_mutants() {
    build tests/sim/sim
    in_build "$top/tools/mutants" --jobs "$JOBS" --write mutants.md "$@"
}

stage "cluster ..." "the cluster tests marked ci, or any that pytest's arguments select [root]"
stage_cluster() {
    time_limit=1800
    if (($#)); then build all && run_pytest "$@"; else run_marked_tests 'ci and not nemesis'; fi
}

stage "nemesis ..." "random faults on real clusters; with options, the soak test [root]"
stage_nemesis() {
    if (($#)); then run_cluster_script nemesis "$@"; else stage_cluster -m 'nemesis and ci'; fi
}

stage release "compile with GCC and -O2, as the packages do"
stage_release() { use release && stage_build; }

stage "release-quick ..." "the stage quick on that build [root]"
stage_release-quick() { use release && stage_quick "$@"; }

stage demo "./demo"
stage_demo() { time_limit=1800 within env -u ASSENT_BUILD "$top/demo"; }

stage doc "build the documentation site in _build/quick/html, and check its links"
stage_doc() {
    build html
    shopt -s globstar
    in_build "$top/tools/check-links" html "$top"/*.md "$top"/doc/**/*.md
}

section all "./check all adds [tools/install-deps all]"

stage release-unit "the unit tests and benchmarks; this and the next five stages use -O2"
stage_release-unit() { use release && build bench-programs && make_in check-TESTS; }

stage "long-sim [FIRST-SEED]" "the stage mutants, and 2,500 other seeds inside the contract"
stage_long-sim() {
    use release
    stage_mutants
    run_campaigns --start "${1:-10001}" --total 2500
}

stage "long-cluster ..." "all cluster tests not marked nemesis, matrix, vm or manual [root]"
stage_long-cluster() {
    use release
    workers=$((3 * $(nproc))) time_limit=7200 \
        run_marked_tests 'not nemesis and not manual and not matrix and not vm' "$@"
}

stage long-nemesis "all tests with random faults, and the seeds that once failed [root]"
stage_long-nemesis() {
    use release
    build all
    run_pytest -m 'nemesis and not manual'
    grep '^[^#]' "$top/tests/cluster/regression-seeds" | while read -r seed test; do
        ASSENT_TEST_SEED=$seed run_pytest "$test" </dev/null
    done
}

stage "modes ..." "the stage quick in the replication modes cpg and tcp [root]"
stage_modes() {
    use release
    for mode in cpg tcp; do ASSENT_REPLICATION=$mode stage_quick "$@"; done
}

stage "matrix ..." "every rare operation for every application; 30 min [root, loop devices]"
stage_matrix() { use release && build all && run_pytest --numprocesses 4 -m matrix "$@"; }

# test_sanitized_store [WORD...]: runs the current build's test of the C++ client on a cluster from
# the quick build, unless the words select only other tests.
test_sanitized_store() {
    [[ $# -eq 0 || " $* " == *" store "* ]] || return 0
    local program=$build_dir/tests/cluster/assent-test-store forced_configuration=
    build tests/cluster/assent-test-store
    use quick
    ASSENT_TEST_STORE=$program stage_cluster claims/test_store_clients.py -k cpp
}

stage "asan ..." "the unit tests and the store's C++ client under AddressSanitizer and UBSan"
stage_asan() {
    use asan
    time_limit=5400 make_in check-TESTS TEST_SECONDS=1800 TESTS='$(asan_tests)' UNIT="${*:-/}"
    test_sanitized_store "$@"
}

stage "tsan ..." "the unit tests and the store's C++ client under ThreadSanitizer"
stage_tsan() {
    use tsan
    time_limit=5400 make_in check-TESTS TEST_SECONDS=1800 TESTS='$(tsan_tests)' UNIT="${*:-/}" \
        GTEST_FILTER="${GTEST_FILTER:-}"'-$(tsan_excluded_cases)'
    test_sanitized_store "$@"
}

stage "corpus [TARGET...]" "replay the inputs in tests/fuzz/corpus"
stage_corpus() { use asan && run_fuzzers replay "$@"; }

stage "tidy [DIRECTORY]" "clang-tidy on src, or on a directory below it"
stage_tidy() { make_in tidy TIDY="${1:-src}"; }

stage variants "compile the configurations single and minimal"
stage_variants() { use single && build all && use minimal && build all; }

stage lean "the unit and quick tests without state machines and assent-etcd [root]"
stage_lean() { use lean && make_in check && stage_quick; }

stage dist "the stage pip, and a build from the tarball" on-copy
stage_dist() {
    local name options=
    stage_pip
    for name in CXX CXXFLAGS LDFLAGS; do options+=" $name='$(print_variable "$name")'"; done
    # The other stages run the tests, so two of them suffice to show that this build works.
    make_in distcheck DISTCHECK_CONFIGURE_FLAGS="$options" \
        TESTS='tests/unit/consensus/core/test_core tests/unit/consensus/wire/test_wire'
}

# These stages come last, because "make" cleans its build and "package" regenerates configure.
stage make "the Makefile with parallel jobs" on-copy
stage_make() { in_build "$top/tests/tools/parallel-make"; }

stage package "build, install and test the Debian and RPM packages [root]" on-copy
stage_package() {
    use release
    build all
    # The RPM packages are only compared, and rpm cannot check their build dependencies on Debian.
    build rpm RPMBUILD_FLAGS="--nodeps --define 'optflags -O0'"
    in_build env CXX="$(print_variable CXX)" DEB_CXXFLAGS_SET="$(print_variable CXXFLAGS)" \
        "$top/tests/package/build-and-test" "$build_dir/rpm/RPMS"
}

section manual "Only on request [tools/install-deps all]"

stage "search MINUTES" "try new seeds and fuzz inputs, and record each failure [root]" on-copy
stage_search() {
    build all tests/sim/sim
    use fuzz
    build fuzz-programs
    time_limit=$((60 * $1 + 1800)) show_steps within "$top/tools/search" "$1" "$ASSENT_CHECKOUT"
}

stage "contract SEEDS FIRST" "that many simulated clusters inside the contract, from seed FIRST"
stage_contract() {
    (($# == 2)) || fail_usage "the stage contract needs the number of seeds and the first seed"
    use release
    build tests/sim/sim
    run_simulator --campaigns "$top/tests/sim/campaigns" --total "$1" --start "$2" --keep-going
}

stage "fuzz [SECS [TARGET...]]" "run each fuzz target for that time (default: 60)"
stage_fuzz() {
    [[ ${1:-60} =~ ^[1-9][0-9]*$ ]] || fail_usage "invalid number of seconds \"$1\""
    use fuzz && run_fuzzers "fuzz ${1:-60}" "${@:2}"
}

stage "fuzz-merge [TARGET...]" "add the inputs that the stage fuzz found to tests/fuzz/corpus"
stage_fuzz-merge() { use fuzz && run_fuzzers merge "$@"; }

stage "coverage ..." "report the lines that a stage executes [root]"
stage_coverage() { "$top/tools/coverage" "$@"; }

stage pip "install the Python package in a virtual environment"
stage_pip() {
    build src/client/libassent/libassent.la
    in_build "$top/tests/tools/pip-install" src/client/libassent/.libs/libassent.so
}

stage "day ..." "the runbook's procedures under load [root]"
stage_day() { run_cluster_script day "$@"; }

stage "vm ..." "pauses and power cuts of a virtual machine [root, amd64, a Debian mirror]"
stage_vm() { build all && run_pytest -m vm "$@"; }

stage "arm64 ..." "the unit tests and a restore under qemu-user [root, amd64, a Debian mirror]"
stage_arm64() {
    local emulate=$top/tools/emulate-arm64
    [ -z "$wants_help" ] || return 0
    if [[ $* != restore ]]; then
        use arm64
        time_limit=7200 in_build "$emulate" make -j"$JOBS" check-TESTS TEST_SECONDS=3600 \
            TESTS='$(emulated_tests)' UNIT="${*:-/}" \
            GTEST_FILTER="${GTEST_FILTER:-}"'-$(emulator_excluded_cases)'
    fi
    [[ $# -eq 0 || $* == restore ]] || return 0
    use arm64
    build all
    export ASSENT_ARM64_BUILD=$build_dir
    use quick
    build src/admin/assentctl/assentctl src/daemon/assentd/assentd examples/allocator/allocator
    wrapper=$emulate run_pytest core/test_arm64.py
}

stage "patroni ..." "the failures in the Patroni guide [root, patroni, python3-etcd, jq, strace]"
stage_patroni() { run_cluster_script patroni "$@"; }

stage "postgresql-pacemaker ..." "the PostgreSQL guide [root, fence-agents, python3-psycopg2]"
stage_postgresql-pacemaker() { run_cluster_script postgresql-pacemaker "$@"; }

stage "kubernetes ..." "the failures in the Kubernetes guide [root, micromamba or KUBERNETES_BIN]"
stage_kubernetes() { run_cluster_script kubernetes "$@"; }

stage "kubernetes-storage ..." "Kubernetes' own tests of its storage [root, a Debian mirror]"
stage_kubernetes-storage() { run_cluster_script kubernetes-storage "$@"; }

section bootstrap "Only on request, on minimal systems [root, mmdebstrap, a Debian mirror]"

stage fresh "./demo and ./check of the last commit on Debian 12" on-copy
stage_fresh() { show_steps "$ASSENT_CHECKOUT/tools/check-fresh" "${top%/*}/fresh"; }

stage "debian SUITE" "./check with GCC on that suite, such as testing" on-copy
stage_debian() {
    time_limit=7200 show_steps within "$top/tools/check-debian" "$1" "${top%/*}/debian"
}

section bootstrap "The same, with systemd and by default the last commit [also systemd-container]"

stage "readme ..." "the installation guide on three hosts"
stage_readme() { "$top/tests/package/readme" "$@"; }

stage "operations ..." "setup, replacement of a node, backup and restore"
stage_operations() { "$top/tests/package/operations" "$@"; }

stage "ansible ..." "three pairs and an arbiter with the Ansible role"
stage_ansible() { "$top/tests/package/ansible" "$@"; }

stage "upgrade ..." "a rolling upgrade to the working tree and back, under load"
stage_upgrade() {
    [ -z "$wants_help" ] || exec "$top/tests/package/upgrade" --help
    build Makefile
    # With the options of this configuration, ccache shares the objects between it and both builds
    # of the packages. The packages are temporary, so they are not compressed.
    in_build env -C "$PWD" -u MAKEFLAGS CXX="$(print_variable CXX)" DEB_CPPFLAGS_SET= \
        DEB_CXXFLAGS_SET="$(print_variable CXXFLAGS)" \
        DEB_LDFLAGS_APPEND="$(print_variable LDFLAGS)" DPKG_DEB_COMPRESSOR_TYPE=none \
        CONFIGURE_OPTIONS=--enable-dependency-tracking "$top/tests/package/upgrade" "$@"
}

stage "cluster-tools ..." "the pcs and crmsh guide [openssl]"
stage_cluster-tools() { "$top/tests/package/cluster-tools" "$@"; }

stage "vip-manager ..." "vip-manager with Patroni [a package of vip-manager]"
stage_vip-manager() { "$top/tests/package/vip-manager" "$@"; }

stage "kubeadm ..." "kubeadm and pods [micromamba or KUBERNETES_BIN]"
stage_kubeadm() { "$top/tests/package/kubeadm" "$@"; }
