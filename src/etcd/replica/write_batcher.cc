#include "etcd/replica/write_batcher.h"

#include <algorithm>
#include <utility>

#include "common/codec/scan.h"
#include "etcd/replica/entries.h"

namespace assent::etcd {

namespace {

constexpr size_t kMaxBytesInFlight = 4 << 20;
// The maximum size of the tag and the length that precede a command.
constexpr size_t kCommandPrefixBytes = 6;

constexpr size_t kReserveLane = 0;
constexpr size_t kGeneralLane = 1;

// Appends an encoded command to an encoded pb::Entry.
void append_command(std::string& entry, const std::string& command) {
    wire::put_varint(pb::Entry::kCommandsFieldNumber << 3 | 2, entry);
    wire::put_varint(command.size(), entry);
    entry += command;
}

}  // namespace

void WriteBatcher::add(pb::Command command, int64_t deadline_us, Replica::WriteDone done) {
    const size_t lane_index = may_use_disk_reserve(command) ? kReserveLane : kGeneralLane;
    Lane& lane = lanes_[lane_index];
    if (lane.calls >= kMaxCalls || lane.call_bytes >= kMaxCallBytes) {
        pb::CommandResult no_result;
        return done(kTooManyRequests, no_result);
    }
    command.set_serial(++last_serial_);
    std::string encoded = command.SerializeAsString();
    if (encoded.size() <= kMaxCommandBytes)
        return queue_call({std::move(encoded), deadline_us, std::move(done), lane_index});
    // The fragments keep their order, because they use the same lane. If one of them is lost, the
    // last one fails.
    pb::Command part;
    pb::Fragment& fragment = *part.mutable_fragment();
    fragment.set_id(origin_ + last_serial_);
    for (size_t offset = 0; offset < encoded.size(); offset += kMaxCommandBytes) {
        part.set_serial(++last_serial_);
        fragment.set_offset(offset);
        fragment.set_data(encoded.substr(offset, kMaxCommandBytes));
        fragment.set_is_last(offset + kMaxCommandBytes >= encoded.size());
        queue_call({part.SerializeAsString(), deadline_us,
                    fragment.is_last() ? done : [](const Status&, pb::CommandResult&) {},
                    lane_index});
    }
}

void WriteBatcher::queue_call(Call call) {
    Lane& lane = lanes_[call.lane];
    lane.queue.push_back(last_serial_);
    ++lane.calls;
    lane.call_bytes += call.command.size();
    calls_.emplace(last_serial_, std::move(call));
}

std::optional<WriteBatcher::Proposal> WriteBatcher::take_proposal() {
    for (size_t index = 0; index < lanes_.size(); ++index) {
        Lane& lane = lanes_[index];
        if (lane.queue.empty() || lane.entries_in_flight >= kMaxEntriesInFlight ||
            lane.bytes_in_flight >= kMaxBytesInFlight)
            continue;
        Proposal proposal;
        proposal.lane = index;
        proposal.may_use_disk_reserve = index == kReserveLane;
        pack_entry(lane, proposal);
        if (proposal.serials.empty()) continue;
        ++lane.entries_in_flight;
        lane.bytes_in_flight += proposal.data.size();
        return proposal;
    }
    return std::nullopt;
}

void WriteBatcher::pack_entry(Lane& lane, Proposal& proposal) {
    make_entry(origin_).SerializeToString(&proposal.data);
    for (bool is_closed = false; !is_closed && !lane.queue.empty(); lane.queue.pop_front()) {
        const auto found = calls_.find(lane.queue.front());
        if (found == calls_.end()) continue;
        const Call& call = found->second;
        const size_t size = proposal.data.size() + kCommandPrefixBytes + call.command.size();
        if (!proposal.serials.empty() && (call.needs_own_entry || size > kMaxEntryBytes)) return;
        append_command(proposal.data, call.command);
        proposal.serials.push_back(found->first);
        proposal.deadline_us = std::max(proposal.deadline_us, call.deadline_us);
        is_closed = call.needs_own_entry;
    }
}

void WriteBatcher::finish_proposal(const Proposal& proposal) {
    --lanes_[proposal.lane].entries_in_flight;
    lanes_[proposal.lane].bytes_in_flight -= proposal.data.size();
}

void WriteBatcher::split_proposal(const Proposal& proposal) {
    if (proposal.serials.size() == 1) return fail_call(proposal.serials.front(), kTooLarge);
    for (const uint64_t serial : proposal.serials) {
        if (const auto found = calls_.find(serial); found != calls_.end())
            found->second.needs_own_entry = true;
    }
    std::deque<uint64_t>& queue = lanes_[proposal.lane].queue;
    queue.insert(queue.begin(), proposal.serials.begin(), proposal.serials.end());
}

void WriteBatcher::complete_call(uint64_t serial, const Status& status, pb::CommandResult& result) {
    if (status == kPostponed) {
        if (const auto found = calls_.find(serial); found != calls_.end())
            lanes_[found->second.lane].queue.push_back(serial);
        return;
    }
    const auto node = calls_.extract(serial);
    if (!node) return;
    const Call& call = node.mapped();
    --lanes_[call.lane].calls;
    lanes_[call.lane].call_bytes -= call.command.size();
    call.done(status, result);
}

void WriteBatcher::fail_call(uint64_t serial, const Status& status) {
    pb::CommandResult no_result;
    complete_call(serial, status, no_result);
}

void WriteBatcher::expire_calls(int64_t now_us) {
    std::vector<uint64_t> expired;
    for (const auto& [serial, call] : calls_) {
        if (call.deadline_us <= now_us) expired.push_back(serial);
    }
    if (expired.empty()) return;
    for (const uint64_t serial : expired) fail_call(serial, kTimedOut);
    const auto is_answered = [this](uint64_t serial) { return !calls_.contains(serial); };
    for (Lane& lane : lanes_) std::erase_if(lane.queue, is_answered);
}

}  // namespace assent::etcd
