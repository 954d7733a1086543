// Questions to arbiters and their answers as bytes (proto/arbiter.proto).
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/failure.h"
#include "core/arbiter.h"

namespace assent::pb {
class InSyncSet;
class Member;
}  // namespace assent::pb

namespace assent::wire {

constexpr uint32_t kArbiterVersion = 2;
// The first version in which nodes accept an ArbiterNotice.
constexpr uint32_t kArbiterNoticeVersion = 2;
constexpr size_t kMaxArbiterAddressBytes = 255;
constexpr size_t kMostMembers = 64;
constexpr size_t kMostArbiterFrame = 8u << 10;

struct ArbiterQuestion {
    uint64_t id = 0;
    ClusterId cluster;  // the group's
    std::string group;  // for people
    ArbiterRequest request;
    // If not 0, this is the reply to ArbiterNotice::probe, and the other fields are unused.
    uint64_t probe_reply = 0;
};

// A message that the arbiter sends without having been asked.
struct ArbiterNotice {
    // If not 0, the node must return this number at once to prove that it is alive.
    uint64_t probe = 0;
    // The IP addresses of the copies of this cluster that were refused recently, or empty.
    std::string refused_copies;
    bool operator==(const ArbiterNotice&) const = default;
};

struct ArbiterAnswer {
    uint64_t id = 0;
    bool yes = false;
    ArbiterRecord record;
    std::string refused;  // it could not be judged: why, for people
    // If set, this is not the answer to a question, and the other fields are unused.
    std::optional<ArbiterNotice> notice{};
};

void fill(const Member& from, pb::Member* to);
void fill(const InSyncSet& from, pb::InSyncSet* to);
Member member_of(const pb::Member& from);
InSyncSet set_of(const pb::InSyncSet& from);

std::string encode(const ArbiterQuestion& question);
std::string encode(const ArbiterAnswer& answer);
// Error if cut off, without a cluster_id, or with a list that is too long or not sorted.
Result<ArbiterQuestion> decode_question(std::string_view bytes);
Result<ArbiterAnswer> decode_answer(std::string_view bytes);

}  // namespace assent::wire
