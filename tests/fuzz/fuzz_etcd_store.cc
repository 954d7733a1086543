// Applies a ledger entry to two stores of assent-etcd. They must agree, although only one of them
// builds results and collects garbage, and so must a store that is loaded from an image.
#include "consensus/core/assert.h"
#include "etcd/store/store.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    using namespace assent::etcd;
    pb::Entry entry;
    if (!entry.ParseFromArray(data, static_cast<int>(size))) return 0;
    Store store, other;
    EntryContext context;
    for (const pb::Command& command : entry.commands()) {
        ++context.index;
        pb::CommandResult result;
        const int64_t revision = store.revision();
        const Status status = store.apply(command, context, &result);
        const Status other_status = other.apply(command, context, nullptr);
        ASSENT_ASSERT(status == other_status);
        ASSENT_ASSERT(status.is_ok() ? store.revision() >= revision : store.revision() == revision);
        store.collect_garbage(2);
    }
    const Store loaded(store.make_image());
    ASSENT_ASSERT(store.digest() == other.digest() && store.digest() == loaded.digest());
    ASSENT_ASSERT(store.size_bytes() == other.size_bytes());
    ASSENT_ASSERT(store.size_bytes() == loaded.size_bytes());
    ASSENT_ASSERT(loaded.peek().hash_history(store.revision()) ==
                  other.peek().hash_history(store.revision()));
    return 0;
}
