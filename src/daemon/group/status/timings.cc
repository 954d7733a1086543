#include "daemon/group/status/timings.h"

#include <algorithm>

namespace assent {

void CpuWaitProbe::sample(int64_t now_us, int64_t cpu_us) {
    constexpr int64_t kMinIntervalUs = 100'000;
    constexpr uint32_t kJitterUs = 200'000;
    if (due_us_) {
        // Discount the share of the time during which the loop was running. A delay that is caused
        // by the loop's own work would be the same on any other node.
        const double busy_share = double(cpu_us - last_cpu_us_) / double(now_us - last_sample_us_);
        samples_.push_back(
            std::max<int64_t>(int64_t(double(now_us - due_us_) * (1 - busy_share)), 1));
        if (samples_.size() > kSampleCount) samples_.pop_front();
    }
    last_sample_us_ = now_us;
    last_cpu_us_ = cpu_us;
    due_us_ = now_us + kMinIntervalUs + int64_t(random_() % kJitterUs);
}

int64_t CpuWaitProbe::wait_us() const {
    if (samples_.size() < kSampleCount) return 0;
    std::vector<int64_t> sorted(samples_.begin(), samples_.end());
    std::sort(sorted.begin(), sorted.end());
    return sorted[kSampleCount / 2];
}

void Timings::before_step(const Event& event, int64_t now_us) {
    if (const auto* persisted = std::get_if<event::Persisted>(&event)) {
        // Only the oldest write is sampled, because the later ones waited for the same sync.
        if (!pending_persists_.empty() && pending_persists_.front().first <= persisted->seq)
            disk_.add(now_us - pending_persists_.front().second, now_us);
        while (!pending_persists_.empty() && pending_persists_.front().first <= persisted->seq)
            pending_persists_.pop_front();
    } else if (const auto* received = std::get_if<event::MessageReceived>(&event)) {
        if (const auto* ack = std::get_if<Ack>(&received->message))
            record_ack(received->header.from, *ack, now_us);
    }
}

void Timings::after_step(const Update& update, int64_t now_us) {
    constexpr int64_t kSampleIntervalUs = 10'000;
    constexpr size_t kMaxSamples = 1'024;
    for (const OutgoingMessage& out : update.messages) {
        const auto* propose = std::get_if<Propose>(&out.message);
        if (!propose || propose->entries.empty()) continue;
        if (std::exchange(epoch_, propose->epoch) != propose->epoch) clear_acks();
        if (!proposals_.empty() && now_us - proposals_.back().second < kSampleIntervalUs) continue;
        proposals_.emplace_back(propose->last, now_us);
        if (proposals_.size() > kMaxSamples) proposals_.pop_front();
    }
}

void Timings::record_ack(NodeId node, const Ack& ack, int64_t now_us) {
    if (ack.epoch != epoch_ || proposals_.empty()) return;
    Index& before = accepted_index_by_node_[node];
    for (auto p = proposals_.rbegin(); p != proposals_.rend() && p->first > before; ++p) {
        if (p->first <= ack.accepted) acks_[node].add(now_us - p->second, now_us);
    }
    before = std::max(before, ack.accepted);
}

void Timings::clear_acks() {
    proposals_.clear();
    accepted_index_by_node_.clear();
    acks_.clear();
}

// A slow node does not delay writes if a majority can form without it. A node is therefore
// considered only if the write latency is at least half of the node's latency.
std::optional<Bottleneck> Timings::bottleneck(NodeId self, const Config& config,
                                              const Latencies& writes, const Latencies& application,
                                              int64_t now_us) const {
    constexpr uint64_t kMinSlowdownFactor = 4;
    const auto p50_us = [now_us](const Latencies& latencies) {
        return latencies.recent_percentiles(now_us, kRecentWindowUs).p50_us;
    };
    const uint64_t write_us = p50_us(writes);
    Bottleneck found{{}, 0, UINT64_MAX};
    for (const Voter& v : config.voters) {
        const auto acks = acks_.find(v.node);
        const uint64_t us = v.node == self        ? std::max(p50_us(disk_), p50_us(application))
                            : acks == acks_.end() ? 0
                                                  : p50_us(acks->second);
        if (!us) continue;
        found.fastest_us = std::min(found.fastest_us, us);
        if (us > found.node_us && us <= 2 * write_us) found = {v.node, us, found.fastest_us};
    }
    if (found.node_us < kSlowThresholdUs || found.node_us < kMinSlowdownFactor * found.fastest_us)
        return {};
    return found;
}

}  // namespace assent
