// Bug: a watcher received writes that had been truncated, and never the writes that replaced them.
// An isolated master had read past the confirmed index for the watcher, and cached those entries
// for the next request.
// Fix: only confirmed entries are cached.
#include <gtest/gtest.h>

#include "daemon/group/streams/decided_entry_loader.h"
#include "fake_environment.h"

namespace assent::test {
namespace {

struct LoaderEnvironment : FakeEnvironment {
    std::string load_confirmed(uint64_t from, uint64_t last, uint64_t stored) {
        std::string joined;
        loader.load(Index(from), Index(last), {Index(last), Index(stored)}, 1 << 20,
                    [&](DecidedEntryLoader::Batch batch) {
                        for (const DecidedEntry& decided : *batch)
                            joined += (joined.empty() ? "" : " ") + decided.entry->data;
                    });
        while (finish_reads()) continue;
        return joined;
    }
    void append(uint64_t index, const std::string& data) {
        auto entry = std::make_shared<Entry>(*write_at(index));
        entry->data = data;
        ledger.push_back(entry);
    }
    DecidedEntryLoader loader{*this, ports::Reader::watchers};
};

TEST(DecidedEntryLoaderRegression, TruncatedEntriesAreNotServedFromCache) {
    LoaderEnvironment node;
    for (uint64_t i = 1; i <= 4; ++i) node.append(i, "old" + std::to_string(i));
    EXPECT_EQ(node.load_confirmed(1, 2, 4), "old1 old2");
    node.ledger.resize(2);
    for (uint64_t i = 3; i <= 5; ++i) node.append(i, "new" + std::to_string(i));
    EXPECT_EQ(node.load_confirmed(3, 5, 5), "new3 new4 new5");
}

}  // namespace
}  // namespace assent::test
