# The directories mirror those of src.
include tests/unit/admin/local.mk
include tests/unit/admin/assentctl/local.mk
include tests/unit/admin/diagnosis/local.mk
include tests/unit/admin/exporter/local.mk
include tests/unit/arbiter/arbiterctl/local.mk
include tests/unit/arbiter/arbiterd/local.mk
include tests/unit/client/libassent/local.mk
include tests/unit/common/base/local.mk
include tests/unit/common/net/local.mk
include tests/unit/common/settings/local.mk
include tests/unit/common/status/local.mk
include tests/unit/consensus/core/local.mk
include tests/unit/consensus/ledger/local.mk
include tests/unit/consensus/wire/local.mk
include tests/unit/corosync/local.mk
include tests/unit/daemon/assentd/local.mk
include tests/unit/daemon/group/local.mk
include tests/unit/daemon/kv/local.mk
include tests/unit/daemon/network/local.mk
if WITH_MACHINE
include tests/unit/machine/local.mk
endif
if WITH_ETCD
include tests/unit/etcd/local.mk
include tests/unit/common/rocks/local.mk
endif

# Every test program runs under AddressSanitizer and under ThreadSanitizer, with the following
# exceptions.
#
# The model checkers contain no code of the product.
unsanitized_tests = tests/sim/model/arbitration tests/sim/model/histories tests/sim/model/reverts \
	tests/sim/model/winner
asan_tests = $(filter-out $(unsanitized_tests),$(check_PROGRAMS))
# The simulator and the scenarios run in one thread, because they must be deterministic.
single_threaded_tests = $(planted_programs) tests/sim/scenario/scenario_test
tsan_tests = $(filter-out $(single_threaded_tests),$(asan_tests))
# These cases start no threads, and would take minutes under ThreadSanitizer.
tsan_excluded_cases = ArbiterRecords.*

# "./check arm64" runs these programs under qemu-user, in which the simulator would take too long.
emulated_tests = $(filter-out $(planted_programs),$(asan_tests))
# qemu-user 7.2 supports neither new threads in the child of a threaded process, nor sock_diag(7).
emulator_excluded_cases = *.ResolvesNamesInForkedChild:*.PageKnowsTheUserOfALoopbackClient
