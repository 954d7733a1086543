// Bug: a client's value contained bytes that looked like records of a future segment. The file with
// that value was reused for that segment, and the daemon restarted before writing to it. The bytes
// were taken for later records, so an intact ledger was refused as damaged, and on all nodes,
// because they store the same values.
#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

// Returns `size` bytes of forged records. They use only what a client can know: the ledger ID and
// the number of a future segment.
std::string forge_records(LedgerId ledger, uint64_t segment, size_t size) {
    std::string bytes(kFirstRecordOffset, '\0');
    while (bytes.size() + kRecordHeaderBytes <= size) {
        RecordHeader header;
        header.kind = RecordKind::close;
        header.segment_tag = compute_segment_tag({ledger, segment});
        header.durable_offset = kFirstRecordOffset;
        const size_t offset = bytes.size();
        bytes.resize(offset + kRecordHeaderBytes);
        finish_record(bytes, offset, header);
    }
    bytes.resize(size);
    return bytes;
}

TEST(ForgedRecord, IsIgnoredInReusedSegmentFile) {
    FaultEnv env;
    RecoveryInfo opened;
    const LedgerOptions options = test_options();
    auto store = Store::open(env, options, opened);
    const LedgerId ledger = opened.state.ledger;
    store.reset();
    env.set_contents(std::string(kDir) + "/" + spare_name(1),
                     forge_records(ledger, 2, options.segment_bytes));
    store = Store::open(env, options, opened);
    write_and_sync(*store, make_append_unit(1, 20, 1, 1000));
    while (store->needs_next_segment()) ASSERT_TRUE(store->prepare_next_segment());
    ASSERT_TRUE(env.exists(segment_path(2)));
    ASSERT_FALSE(env.exists(std::string(kDir) + "/" + spare_name(1)));
    store.reset();
    EXPECT_EQ(open_error_message(env, options), "");
}

}  // namespace
}  // namespace assent::ledger
