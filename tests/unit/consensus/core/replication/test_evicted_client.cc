// Bug: a write that was in flight when its client was evicted from the client table added the
// client again, without its earlier outcomes.
// Fix: a client that is not in the table and was created at or below the table's horizon stays
// unknown.
#include <gtest/gtest.h>

#include "consensus/core/clients.h"

namespace assent {
namespace {

DecidedEntry decided_client_entry(uint64_t index, EntryKind kind, ClientId client,
                                  uint64_t sequence) {
    Entry entry;
    entry.index = Index(index);
    entry.epoch = Epoch(1);
    entry.kind = kind;
    if (kind == EntryKind::cancel) {
        entry.cancel.client = client;
        entry.cancel.sequence = sequence;
    } else {
        entry.client = client;
        entry.sequence = sequence;
        entry.first_unanswered = 1;
    }
    return {std::make_shared<const Entry>(entry), nullptr};
}

void expect_late_entry_keeps_client_evicted(EntryKind kind) {
    const ClientId evicted{Index(0), 11};
    const ClientId retained{Index(0), 12};
    ClientTable table(1, 10);
    table.record_decided(decided_client_entry(5, EntryKind::write, evicted, 1));
    table.record_decided(decided_client_entry(6, EntryKind::write, retained, 1));
    table.record_decided(decided_client_entry(7, kind, evicted, 2));
    EXPECT_EQ(table.find(evicted, 1).outcome, Outcome::unknown);
    EXPECT_EQ(table.find(evicted, 3).outcome, Outcome::unknown);
    EXPECT_EQ(table.find(retained, 1).outcome, Outcome::confirmed);
}

TEST(EvictedClient, IsNotRestoredByLateWrite) {
    expect_late_entry_keeps_client_evicted(EntryKind::write);
}

TEST(EvictedClient, IsNotRestoredByLateCancel) {
    expect_late_entry_keeps_client_evicted(EntryKind::cancel);
}

}  // namespace
}  // namespace assent
