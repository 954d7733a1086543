# Each layer has its own fragment, which adds its test programs to check_PROGRAMS.
include tests/unit/base/local.mk
include tests/unit/core/local.mk
include tests/unit/wire/local.mk
include tests/unit/ledger/local.mk
include tests/unit/settings/local.mk
include tests/unit/corosync/local.mk
include tests/unit/net/local.mk
include tests/unit/app/local.mk
include tests/unit/kv/local.mk
include tests/unit/group/local.mk
include tests/unit/assentd/local.mk
include tests/unit/arbiterd/local.mk
include tests/unit/admin/local.mk
include tests/unit/assentctl/local.mk
include tests/unit/exporter/local.mk
include tests/unit/status/local.mk
include tests/unit/sim/local.mk
include tests/unit/libassent/local.mk
include tests/unit/machine/local.mk
if WITH_ETCD
include tests/unit/etcd/local.mk
include tests/unit/rocks/local.mk
endif

# Every test program runs under AddressSanitizer and under ThreadSanitizer, with the following
# exceptions.
#
# The model checkers contain no code of the product.
unsanitized_tests = tests/model/arbitration tests/model/histories tests/model/reverts \
	tests/model/winner
asan_tests = $(filter-out $(unsanitized_tests),$(check_PROGRAMS))
# The simulator and the scenarios run in one thread, because they must be deterministic.
single_threaded_tests = $(sim_program) tests/unit/sim/test_sim tests/scenario/scenario_test
tsan_tests = $(filter-out $(single_threaded_tests),$(asan_tests))
# These cases start no threads, and would take minutes under ThreadSanitizer.
tsan_excluded_cases = ArbiterRecords.*
