// Helpers that the ledger tests share.
#pragma once

#include <gtest/gtest.h>

#include "consensus/ledger/store.h"
#include "consensus/wire/entry_codec.h"
#include "tests/support/expect_failure.h"
#include "tests/support/memory_env.h"

namespace assent::ledger {

constexpr const char* kDir = "/ledger";

inline LedgerOptions test_options(uint64_t segment_bytes = 64 << 10) {
    LedgerOptions options;
    options.dir = kDir;
    options.segment_bytes = segment_bytes;
    options.node = NodeId(7);
    options.watermark = std::make_shared<WatermarkPage>();
    options.new_ledger_id = LedgerId(0x1122334455667788);
    return options;
}

inline std::string segment_path(uint64_t number) {
    return std::string(kDir) + "/" + segment_name(number);
}

inline EntryPtr test_entry(uint64_t index, uint64_t epoch = 1, size_t size = 20, char fill = 'x') {
    auto entry = std::make_shared<Entry>();
    entry->index = Index(index);
    entry->epoch = Epoch(epoch);
    entry->client = {Index(1), 99};
    entry->sequence = entry->fencing_number = index;
    entry->data = std::string(size, fill) + std::to_string(index);
    return entry;
}

inline Persist make_append_unit(uint64_t from, uint64_t count, uint64_t epoch = 1,
                                size_t size = 20) {
    Persist unit;
    for (uint64_t i = from; i < from + count; ++i)
        unit.append.push_back(test_entry(i, epoch, size));
    return unit;
}

inline Persist make_truncate_unit(uint64_t from) {
    Persist unit;
    unit.truncate_from = Index(from);
    return unit;
}

inline Persist make_accepted_index_unit(uint64_t index) {
    Persist unit;
    unit.accepted_index = Index(index);
    return unit;
}

// Builds a compaction point at `at`. The number of clients determines its size.
inline Persist make_compaction_unit(Position at, size_t clients = 1, bool resets_ledger = false) {
    auto config = std::make_shared<Entry>();
    config->index = Index(1);
    config->kind = EntryKind::config;
    config->config = std::make_shared<Config>(Config{{1, 2}, {{NodeId(7), LedgerId(1)}}, {}});
    auto compaction_point = std::make_shared<CompactionPoint>();
    compaction_point->position = compaction_point->last_cancel = at;
    compaction_point->runs = {{at.epoch, Index(1)}};
    compaction_point->configs = {config};
    for (size_t i = 1; i <= clients; ++i)
        compaction_point->clients.clients.push_back({{Index(), i}, 1, Index(1), {}});
    Persist unit;
    unit.compaction_point = std::move(compaction_point);
    unit.resets_ledger = resets_ledger;
    if (resets_ledger) unit.accepted_index = at.index;
    return unit;
}

inline std::string bytes_of(const Entry& entry) {
    std::string bytes;
    wire::encode_entry(entry, bytes);
    return bytes;
}

inline std::vector<EntryPtr> read_all_entries(const Store& store) {
    std::vector<EntryPtr> entries;
    store.for_each(Index(1), [&](const EntryPtr& entry) { entries.push_back(entry); });
    return entries;
}

inline void write_and_sync(Store& store, const Persist& unit) {
    ASSERT_TRUE(store.write(std::span(&unit, 1)));
    ASSERT_TRUE(store.sync());
}

inline Result<void> compact(Store& store, Index applied, bool is_low_on_space = false) {
    store.release(applied);
    return store.compact(is_low_on_space);
}

// Checks for the consecutive entries, starting at `from`, that make_append_unit() creates.
inline void expect_entries(const Store& store, uint64_t from, uint64_t count, uint64_t epoch = 1,
                           size_t size = 20) {
    const auto entries = read_all_entries(store);
    ASSERT_EQ(entries.size(), count);
    for (uint64_t i = 0; i < count; ++i) {
        EXPECT_EQ(bytes_of(*entries[i]), bytes_of(*test_entry(from + i, epoch, size)));
    }
}

inline std::string open_error_message(FaultEnv& env, const LedgerOptions& options) {
    RecoveryInfo recovery;
    return catch_failure([&] { Store::open(env, options, recovery); });
}

}  // namespace assent::ledger
