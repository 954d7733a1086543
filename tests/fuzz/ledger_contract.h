// Checks the contract of ledger recovery for arbitrary file contents. Recovery must either fail
// with an error message, or produce a ledger that can be read, appended to, and recovered again
// after a power failure.
#pragma once

#include "consensus/core/assert.h"
#include "consensus/core/recovered_ledger.h"
#include "consensus/ledger/store.h"
#include "tests/support/memory_env.h"

namespace assent::fuzz {

constexpr const char* kLedgerDir = "/ledger";

inline std::string ledger_path(const std::string& name) {
    return std::string(kLedgerDir) + "/" + name;
}

inline ledger::LedgerOptions ledger_options() {
    ledger::LedgerOptions options;
    options.dir = kLedgerDir;
    options.segment_bytes = ledger::kMinSegmentBytes;
    options.node = NodeId(1);
    options.new_ledger_id = LedgerId(42);
    return options;
}

inline EntryPtr entry_after(Position last, std::string data) {
    auto entry = std::make_shared<Entry>();
    entry->index = next(last.index);
    entry->epoch = last.epoch;
    entry->client = {Index(1), 7};
    entry->sequence = entry->index.value;
    entry->data = std::move(data);
    return entry;
}

// Reads all entries and asserts that their indexes are contiguous and their epochs never decrease.
// Throws Failure if an entry cannot be read, which can happen if a record has a valid checksum but
// contains no valid entry.
inline void check_entries(const ledger::Store& store, const ledger::RecoveryInfo& opened) {
    RecoveredLedger recovered(Options(), opened.state, opened.accepted_index,
                              opened.compaction_point);
    Position last{Epoch(), prior(opened.first)};
    while (opened.first && last.index != opened.last.index) {
        // Read small batches, because large read buffers slow down fuzzing.
        const auto entries = store.read(next(last.index), opened.last.index, 4096);
        if (!entries) throw Failure(entries.error());
        ASSENT_ASSERT(!entries->empty());
        for (const EntryPtr& entry : *entries) {
            ASSENT_ASSERT(entry->index == next(last.index) && entry->epoch >= last.epoch);
            last = entry->position();
            if (entry->index == next(recovered.last.index)) recovered.add(entry);
        }
    }
    ASSENT_ASSERT(!opened.first || last == opened.last);
}

// Opens the ledger in `env` and checks it. Returns true if recovery accepted the ledger.
inline bool check_recovery(ledger::FaultEnv& env) {
    using namespace ledger;
    RecoveryInfo opened;
    std::unique_ptr<Store> store;
    try {
        store = Store::open(env, ledger_options(), opened);
        ASSENT_ASSERT(opened.state.node == ledger_options().node &&
                      opened.first.value <= opened.last.index.value);
        check_entries(*store, opened);
    } catch (const Failure& failure) {
        const std::string message = failure.what();
        ASSENT_ASSERT(!message.empty() && message.size() < 1024);
        if (!store) return false;
    }
    if (opened.last.index.value >= UINT64_MAX - 1 || opened.start_number >= UINT32_MAX)
        // A real ledger never reaches such values.
        return true;
    Persist unit;
    unit.append.push_back(entry_after(opened.last, "on"));
    const Position added = unit.append[0]->position();
    ASSENT_ASSERT(store->write(std::span(&unit, 1)) && store->sync());
    ASSENT_ASSERT(bool(store->read(added.index, added.index, 1)));
    store.reset();
    env.crash();
    const RecoveryInfo before = opened;
    store = Store::open(env, ledger_options(), opened);
    NodeState expected = before.state;
    expected.unverified = true;
    ASSENT_ASSERT(opened.last == added && opened.state == expected);
    ASSENT_ASSERT(opened.first == (before.first ? before.first : added.index) &&
                  opened.accepted_index == before.accepted_index);
    return true;
}

}  // namespace assent::fuzz
