// Turns the events of a subscriber into the callbacks of libcpg. One object serves one cpg_join(),
// which can span several memberships, because a member that was cut off joins again.
//
// The class is not thread-safe, but the callbacks that it queues do not refer to it.
#pragma once

#include <memory>
#include <set>
#include <vector>

#include "client/cpg/delivery_queue.h"

namespace assent::cpg {

// The program's side of a join.
struct Receiver {
    cpg_handle_t handle = 0;
    cpg_model_v1_data_t model{};
    cpg_name group{};
    bool wants_redelivery = false;
};

// The message whose delivery callback is running in this thread.
struct CurrentDelivery {
    // It is 0 outside such a callback.
    cpg_handle_t handle = 0;
    assent_cpg_delivery_t delivery{};
};
inline thread_local CurrentDelivery current_delivery;

class EventTranslator {
  public:
    // `queue` must outlive this object. Events up to `last_number` have been queued before.
    EventTranslator(const Receiver& receiver, DeliveryQueue& queue, uint64_t last_number)
        : receiver_(std::make_shared<const Receiver>(receiver)), queue_(queue),
          last_number_(last_number) {}

    // Starts a membership, whose own join is the first change that the program sees.
    void start(const assent_process_t& self);
    // Handles a message, a change or a gap of the subscriber `source`.
    void add(assent_handle_t source, const assent_member_event_t& event);
    // Returns whether `event` is a gap within the membership, after which the program's list of the
    // members may be wrong. The caller must then end the membership.
    bool hides_changes(const assent_member_event_t& event) const {
        return event.kind == ASSENT_EVENT_GAP && event.index > join_index_;
    }
    // Unless the ledger has reported the departure, reports that all members have left.
    void report_departure(cpg_reason_t reason);
    // Answers a cpg_leave() that does not reach the ledger. Programs such as pmxcfs wait for that
    // callback, even if they have left in response to an earlier departure.
    void report_leave();

    // Returns the members after the last queued change, sorted by node and process.
    const std::vector<cpg_address>& members() const { return members_; }
    bool has_departed() const { return has_departed_; }
    uint64_t last_number() const { return last_number_; }

  private:
    using Addresses = std::vector<cpg_address>;

    std::function<void()> translate_message(const assent_member_event_t& event) const;
    void add_change(const assent_member_event_t& event);
    void queue_change(Addresses left, Addresses joined);
    void queue_node_change(uint64_t number);

    const std::shared_ptr<const Receiver> receiver_;
    DeliveryQueue& queue_;
    uint64_t last_number_;
    uint64_t member_id_ = 0;
    cpg_address own_departure_{};
    uint64_t join_index_ = 0;
    // The end of the gap that has ended the previous membership. It is not reported again.
    uint64_t unacknowledged_gap_end_ = 0;
    bool has_departed_ = false;
    Addresses members_;
    // The nodes that have members, as last reported.
    std::set<uint32_t> nodes_;
};

}  // namespace assent::cpg
