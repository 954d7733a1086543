// Fuzzes the arbiter protocol with a sequence of requests to one record, and with responses. Every
// decoded message must survive an encoding round trip, and no request may make the arbiter revoke
// an earlier promise.
#include "consensus/core/arbiters/winner_selector.h"
#include "consensus/core/assert.h"
#include "consensus/wire/arbiter_codec.h"
#include "heap_bound.h"
#include "input.h"

namespace {

using namespace assent;

constexpr size_t kHeapPerByte = 64;

template <typename Decode> auto decoded(Decode decode, std::string_view bytes) {
    const fuzz::HeapBound bound((16u << 10) + kHeapPerByte * bytes.size(),
                                fuzz::HeapBound::Blocks::small);
    auto result = decode(bytes);
    ASSENT_ASSERT(result || (!result.error().empty() && result.error().size() < 256));
    return result;
}

void check_request(ArbiterRecord& record, WinnerSelector& selector, std::string_view bytes) {
    const auto request = decoded(wire::decode_arbiter_request, bytes);
    if (!request) return;
    const auto reencoded = wire::decode_arbiter_request(wire::encode(*request));
    ASSENT_ASSERT(reencoded && reencoded->id == request->id &&
                  reencoded->cluster == request->cluster);
    ASSENT_ASSERT(reencoded->group == request->group && reencoded->request == request->request);
    ASSENT_ASSERT(reencoded->probe_reply == request->probe_reply);
    ASSENT_ASSERT(reencoded->summary == request->summary);
    ASSENT_ASSERT(reencoded->report == request->report &&
                  reencoded->is_overdue == request->is_overdue);

    // The request ID also serves as the sender and as the time.
    const int64_t now_us = int64_t(request->id % 128) * 100'000;
    if (request->report) selector.record_report(NodeId(request->id % 4), *request->report, now_us);
    const bool is_admitted = selector.admit_request(
        request->cluster, request->request, [&record](const ClusterId&) { return &record; },
        now_us);
    const auto* set = std::get_if<InSyncSet>(&request->request);
    ASSENT_ASSERT(is_admitted || (set ? set->epoch != kAbandonedEpoch
                                      : std::holds_alternative<ArbiterBid>(request->request)));

    const ArbiterRecord before = record;
    const bool granted = apply_arbiter_request(record, request->request);
    ASSENT_ASSERT(granted || record == before);
    ASSENT_ASSERT(record.ballot >= before.ballot && record.in_sync.epoch >= before.in_sync.epoch);
    ASSENT_ASSERT(record.ballot != before.ballot || record.voted_for == before.voted_for ||
                  !before.ballot);
    ASSENT_ASSERT(record.in_sync.voter_ids.size() <= wire::kMaxArbiterVoters);

    const std::string response =
        wire::encode(wire::ArbiterResponseFrame{request->id, granted, record, {}});
    const auto received = wire::decode_arbiter_response(response);
    ASSENT_ASSERT(response.size() <= wire::kMaxArbiterFrameBytes && received &&
                  received->granted == granted && received->record == record);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    fuzz::Input input(data, size);
    ArbiterRecord record;
    WinnerSelector selector;
    while (!input.empty()) {
        const std::string_view bytes = input.piece();
        check_request(record, selector, bytes);
        if (const auto response = decoded(wire::decode_arbiter_response, bytes)) {
            const auto reencoded = wire::decode_arbiter_response(wire::encode(*response));
            ASSENT_ASSERT(reencoded && reencoded->refused == response->refused &&
                          reencoded->notice == response->notice &&
                          reencoded->retired == response->retired &&
                          reencoded->disk_problem == response->disk_problem);
            ASSENT_ASSERT(!response->refused.empty() || reencoded->record == response->record);
        }
    }
    return 0;
}
