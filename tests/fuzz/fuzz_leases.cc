// Fuzzes the kv state machine with arbitrary lease, claim and transaction requests. Every write
// that passes validation must be applied, each claim must have one holder, and a copy of the state
// must produce the same results as the original.
#include "consensus/core/assert.h"
#include "daemon/kv/machine.h"
#include "input.h"
#include "tests/sim/memory_store.h"

namespace {

using namespace assent;

std::string result_of(kv::Machine& machine, const std::string& write) {
    auto entry = std::make_shared<Entry>();
    entry->index = next(machine.applied());
    entry->data = write;
    std::vector<AppliedResult> results;
    machine.apply({entry}, results);
    return results.empty() ? "" : results[0].result;
}

std::string claims_of(kv::Machine& machine) {
    pb::KvQuery query;
    query.mutable_secrets();
    const std::string bytes = *machine.query(query.SerializeAsString(), machine.applied());
    pb::KvAnswer answer;
    ASSENT_ASSERT(answer.ParseFromString(bytes));
    std::string before;
    for (const pb::KvLease& lease : answer.leases())
        ASSENT_ASSERT((lease.fencing_number() != 0) ==
                      (std::exchange(before, lease.terms().lock()) != lease.terms().lock()));
    return bytes;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    fuzz::Input input(data, size);
    sim::MemoryStore store, other_store;
    kv::Machine machine(store, {}), copy(other_store, {});
    for (bool copied = false; !input.empty();) {
        const std::string write(input.piece());
        if (machine.inspect_write(write)) {
            const std::string result = result_of(machine, write);
            ASSENT_ASSERT(!copied || (result_of(copy, write) == result &&
                                      claims_of(copy) == claims_of(machine)));
        } else if (!std::exchange(copied, true)) {
            for (std::string bytes; !(bytes = machine.save_snapshot_chunk(1'000)->bytes).empty();)
                ASSENT_ASSERT(copy.load_snapshot_chunk(bytes));
            ASSENT_ASSERT(copy.install_snapshot(machine.applied(), {}));
        }
    }
    return 0;
}
