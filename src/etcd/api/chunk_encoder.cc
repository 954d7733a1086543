#include "etcd/api/chunk_encoder.h"

#include "common/base/failure.h"

namespace assent::etcd {

void ChunkEncoder::request(Request request, DoneFn done) {
    const auto [entry, is_new] = waiters_.try_emplace(std::move(request));
    entry->second.push_back(std::move(done));
    if (!is_new) return;
    queue_.push_back(entry);
    if (queue_.size() == 1) start_oldest();
}

void ChunkEncoder::start_oldest() {
    const Request& request = queue_.front()->first;
    const Store& store = replica_.store();
    std::function<WatchChunk()> encode;
    const ChunkBounds& bounds = request.bounds;
    const std::deque<Event>* source = compacted_.find_events(bounds.compaction);
    if (!source && bounds.revision >= store.compact_revision() &&
        bounds.last_revision <= store.revision())
        source = &store.events();
    if (source) encode = prepare_chunk(store, *source, request.selection, bounds);
    worker_.compute(
        [encode = std::move(encode)]() -> std::shared_ptr<const WatchChunk> {
            try {
                if (encode) return std::make_shared<const WatchChunk>(encode());
            } catch (const Failure&) {
                // The replica reports the error of the disk and exits.
            }
            return nullptr;
        },
        [this](const std::shared_ptr<const WatchChunk>& chunk) {
            const auto finished = waiters_.extract(queue_.front());
            queue_.pop_front();
            if (!queue_.empty()) start_oldest();
            for (const DoneFn& done : finished.mapped()) done(chunk);
        });
}

}  // namespace assent::etcd
