// Searches an open ledger for damage in small steps, and plans the repairs (rule R25). The owner
// provides the timer, the thread and the messages. This class is not thread-safe.
#pragma once

#include "consensus/repair/gap.h"

namespace assent::repair {

class Scrubber {
  public:
    // `image` returns the current image of the ledger.
    Scrubber(ledger::Env& env, std::function<ledger::LedgerImage()> image)
        : env_(env), image_(std::move(image)) {}

    struct Step {
        // True if this step has reached the end of the ledger, or a gap.
        bool ends_pass = false;
        // Damage that the ledger can repair without the help of a peer.
        ledger::LedgerRepair repair;
    };
    // Reads about `max_bytes` from the disk, bypassing cached pages. If it finds a gap, it reads
    // the whole ledger up to that point. While there is a gap, each step checks it again.
    Step step(uint64_t max_bytes);

    // Describes the gap that the last step has found, or is empty.
    const std::string& damage() const { return damage_; }
    // The following methods require a gap.
    Request make_request() const { return gap_->make_request(cluster_); }
    // Returns the repair for the gap, which is empty if `responses` are not sufficient.
    ledger::LedgerRepair plan_repair(std::span<const Response> responses) const;

  private:
    enum class Progress { paused, finished, stopped };
    Progress follow_chain(const ledger::LedgerImage& image, uint64_t max_bytes);
    void examine_gap();
    ledger::LedgerRepair check_copies(const ledger::LedgerImage& image) const;

    ledger::Env& env_;
    const std::function<ledger::LedgerImage()> image_;
    // The point up to which the current pass has followed the chain.
    uint32_t segment_ = 0;
    ledger::ChainLink link_;
    std::optional<Gap> gap_;
    // The end of the ledger when gap_ was examined.
    ledger::Location examined_end_;
    std::string damage_;
    ClusterId cluster_;
};

}  // namespace assent::repair
