#include "consensus/core/election/departure.h"

#include "consensus/core/context.h"
#include "consensus/core/election/handover.h"
#include "consensus/core/election/master_state.h"

namespace assent::core {

Departure::Departure(const Components& components)
    : context_(components.context), master_state_(components.master_state),
      handover_(components.handover) {}

bool Departure::is_leaving() const { return context_.now_us() < leaving_until_us_; }

bool Departure::is_waiting() const {
    return is_leaving() && (handover_.is_in_progress() || handover_.is_awaiting_election());
}

void Departure::begin() {
    // This is longer than assentd waits for all of its groups before it exits.
    constexpr int64_t kMaxDepartureUs = 3'000'000;
    leaving_until_us_ = context_.now_us() + kMaxDepartureUs;
    has_tried_handover_ = false;
}

void Departure::advance() {
    if (!is_leaving() || has_tried_handover_ || !master_state_.is_master() ||
        handover_.is_in_progress())
        return;
    has_tried_handover_ = true;
    handover_.start_with_best_successor({"the master is stopping"});
}

}  // namespace assent::core
