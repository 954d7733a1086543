// Lets new writes and their acceptance by an attached application share one sync (rule R5 in
// doc/internals/protocol.md). The core's persist request for the writes is held until the
// application has responded, and is then merged with the request that records the accepted index.
//
// The core cannot distinguish a held request from a slow disk, so holding does not affect safety.
// Requests reach the ledger in order, and none is held for longer than kMaxHoldUs.
#pragma once

#include <bitset>
#include <functional>
#include <optional>

#include "consensus/core/event.h"
#include "consensus/core/update.h"

namespace assent::attached {

class PersistHold {
  public:
    static constexpr int64_t kMaxHoldUs = 10'000;
    // A response is late if it takes longer than kResponseUs plus kResponsePerWriteUs for each
    // write of the request, or longer than kMaxHoldUs.
    static constexpr int64_t kResponseUs = 2'000;
    static constexpr int64_t kResponsePerWriteUs = 20;
    // Writes are not held while at least kLateLimit of the last kHistoryLength responses were late.
    static constexpr size_t kHistoryLength = 8;
    static constexpr size_t kLateLimit = 4;

    // `submit` passes a request to the ledger.
    explicit PersistHold(std::function<void(Persist&&)> submit) : submit_(std::move(submit)) {}

    // Records the application's responses. Must be called before the core handles them.
    void record_results(const event::PrepareResults& results, int64_t now_us);
    // Takes the persist request of a step, if the step has one, and submits the requests that must
    // not wait. Must be called after every step. `confirmed` is the core's confirm index.
    void finish_step(std::optional<Persist>&& request, Index confirmed, int64_t now_us);

    // Returns the time at which on_timer() must be called, or kNever.
    int64_t deadline_us() const { return deadline_us_; }
    // Submits the held request if the deadline has passed.
    void on_timer(int64_t now_us);

  private:
    void add_request(Persist&& request, Index confirmed, int64_t now_us);
    void merge(Persist&& request);
    void release();
    // Returns whether the application is expected to respond to a new write in time.
    bool is_application_prompt(int64_t now_us) const;

    const std::function<void(Persist&&)> submit_;
    // The merged requests that have not been submitted yet.
    std::optional<Persist> held_;
    // The write whose response releases `held_`, or 0 if `held_` contains no writes.
    Index awaited_index_;
    bool has_awaited_response_ = false;
    int64_t deadline_us_ = kNever;

    // The write whose response time is being measured, or 0. One write is measured at a time, even
    // while no writes are held, so that holding resumes when the application becomes faster.
    Index timed_index_;
    // The time after which the response for `timed_index_` is late.
    int64_t response_due_us_ = 0;
    // One bit for each recent measurement, which is set if the response was late.
    std::bitset<kHistoryLength> late_responses_;
};

}  // namespace assent::attached
