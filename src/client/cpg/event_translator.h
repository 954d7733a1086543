// Turns the events of a subscriber into the callbacks of libcpg. One object serves one cpg_join(),
// which can span several memberships, because a member that was cut off joins again.
//
// The class is not thread-safe, but the callbacks that it queues do not refer to it.
#pragma once

#include <assent/runtime.h>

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
    uint32_t node = 0;
    bool wants_redelivery = false;
    assent_cpg_gap_fn_t on_gap = nullptr;
};

// The message whose delivery callback is running in this thread.
struct CurrentDelivery {
    // It is 0 outside such a callback.
    cpg_handle_t handle = 0;
    assent_cpg_delivery_t delivery{};
};
inline thread_local CurrentDelivery current_delivery;

// The range of the fencing numbers that a handle has received, so that a redelivery can skip them.
// A restore can bring back messages from before that range.
struct ReceivedNumbers {
    uint64_t first = UINT64_MAX;
    uint64_t last = 0;

    bool contains(uint64_t number) const { return first <= number && number <= last; }
    void add(uint64_t number) {
        if (number > last) *this = {std::min(first, number), number};
    }
};

class EventTranslator {
  public:
    // `queue` must outlive this object.
    EventTranslator(const Receiver& receiver, DeliveryQueue& queue, ReceivedNumbers received);

    // Starts a membership, whose own join is the first change that the program sees.
    void start(const assent_process_t& self);
    // Handles a message, a change or a gap.
    void add(const assent_member_event_t& event);
    void add_ring(const assent_ring_t& ring);
    // Handles the end of a membership that the program has not requested. The program sees the
    // other members leave, because libcpg never reports such a departure to the process itself.
    void report_removal(cpg_reason_t reason = CPG_REASON_PROCDOWN);
    // Answers cpg_leave(), unless the ledger has done so. Programs wait for that callback.
    void report_leave();

    // Returns the members after the last queued change, sorted by node and process.
    const std::vector<cpg_address>& members() const { return view_; }
    bool is_cut_off() const { return is_cut_off_; }
    bool has_left() const { return has_left_; }
    ReceivedNumbers received() const { return received_; }

  private:
    // The lists are sorted by node and process.
    using Addresses = std::vector<cpg_address>;

    std::function<void()> translate_message(const assent_member_event_t& event) const;
    std::function<void()> translate_gap(const assent_member_event_t& event) const;
    void add_change(const assent_member_event_t& event);
    void add_own_join(Addresses joined);
    // Queues the callback that changes the view to those of `members` whose nodes are not lost.
    // Each member that leaves or joins has its reason in `reasons`, or else `default_reason`.
    void change_view(Addresses members, cpg_reason_t default_reason, const Addresses& reasons = {});
    void queue_change(Addresses left, Addresses joined);

    const std::shared_ptr<const Receiver> receiver_;
    DeliveryQueue& queue_;
    const cpg_address self_;
    ReceivedNumbers received_;
    uint64_t member_id_ = 0;
    uint64_t join_index_ = 0;
    bool has_left_ = false;
    // The members according to the ledger. The list is empty outside a membership.
    Addresses recorded_members_;
    Addresses view_;
    // Whether the ring has lost the quorum, and the program has not seen its return yet.
    bool is_cut_off_ = false;
    // The nodes whose loss was reported locally, outside the ledger's order.
    std::set<uint32_t> lost_nodes_;
    // The representative and the sequence number of the last ring.
    std::pair<uint32_t, uint64_t> ring_id_;
};

}  // namespace assent::cpg
