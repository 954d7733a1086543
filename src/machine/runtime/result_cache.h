// The results of recent writes that did not fit into one reply. A replica runs all the commands of
// a write regardless of the size of their results, and the client then fetches the remainder.
#pragma once

#include <map>

#include "machine/runtime/output.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

// Returns an upper bound for the bytes that `result` adds to an encoded MachineReply.
inline size_t measure_result(const pb::MachineResult& result) {
    constexpr size_t kFramingBytes = 32;
    return result.value().size() + result.error_name().size() + result.message().size() +
           kFramingBytes;
}

class ResultCache {
  public:
    // If `reply` is too large to send, keeps its results and leaves only the first ones in it.
    void split_reply(uint64_t index, pb::MachineReply& reply) {
        size_t bytes = 0;
        for (const pb::MachineResult& result : reply.results()) bytes += measure_result(result);
        if (bytes <= kMaxReplyBytes) return;
        replies_[index] = {std::exchange(reply, {}), bytes};
        total_bytes_ += bytes;
        while (total_bytes_ > kMaxTotalBytes && replies_.size() > 1)
            total_bytes_ -= replies_.extract(replies_.begin()).mapped().bytes;
        copy_results(index, 0, reply);
    }

    // Appends as many results of the write at `index` as fit, starting with number `first`. Appends
    // none if they are no longer known.
    void copy_results(uint64_t index, uint32_t first, pb::MachineReply& reply) const {
        const auto found = replies_.find(index);
        if (found == replies_.end()) return;
        const auto& results = found->second.reply.results();
        size_t bytes = 0;
        for (uint32_t i = first; i < uint32_t(results.size()); ++i) {
            bytes += measure_result(results[int(i)]);
            if (bytes > kMaxReplyBytes) return;
            *reply.add_results() = results[int(i)];
        }
    }

  private:
    static constexpr size_t kMaxTotalBytes = 64 << 20;
    struct CachedReply {
        pb::MachineReply reply;
        size_t bytes = 0;
    };

    // The replies by the index of their write.
    std::map<uint64_t, CachedReply> replies_;
    size_t total_bytes_ = 0;
};

}  // namespace assent::machine
