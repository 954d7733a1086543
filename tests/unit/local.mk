# Each layer has its own fragment, which adds its test programs to check_PROGRAMS.
include tests/unit/base.mk
include tests/unit/core.mk
include tests/unit/wire.mk
include tests/unit/ledger.mk
include tests/unit/corosync.mk
include tests/unit/net.mk
include tests/unit/app.mk
include tests/unit/group.mk
include tests/unit/daemon.mk
include tests/unit/arbiter.mk
include tests/unit/ctl.mk
include tests/unit/exporter.mk
include tests/unit/sim.mk
include tests/unit/lib.mk
include tests/unit/machine_cpp.mk
if WITH_ETCD
include tests/unit/etcd_store.mk
include tests/unit/etcd_replica.mk
include tests/unit/etcd_http.mk
include tests/unit/etcd_api.mk
include tests/unit/etcd_disk.mk
include tests/unit/etcd_watch.mk
include tests/unit/etcd_program.mk
endif

# Every test program runs under AddressSanitizer and under ThreadSanitizer, with the following
# exceptions.
#
# The model checkers contain no code of the product.
unsanitized_tests = tests/model/arbitration tests/model/histories tests/model/winner
asan_tests = $(filter-out $(unsanitized_tests),$(check_PROGRAMS))
# The simulator and the scenarios run in one thread, because they must be deterministic.
single_threaded_tests = $(sim_program) tests/unit/test_sim tests/scenario/scenario_test
tsan_tests = $(filter-out $(single_threaded_tests),$(asan_tests))
# These cases start no threads, and would take minutes under ThreadSanitizer.
tsan_excluded_cases = ArbiterRecords.*
