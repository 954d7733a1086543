// A ledger that cannot be opened because synced data is missing (rule R25). It serves its intact
// entries to the peers, and is repaired with theirs. All methods block, and none is thread-safe.
#pragma once

#include "consensus/ledger/state_file.h"
#include "consensus/repair/gap.h"

namespace assent::repair {

// If a file with this name exists in the ledger's directory, the operator accepts that the damaged
// part is cut off although no peer has its entries. The daemon removes it once the group is open.
constexpr const char* kCutPermissionName = "cut-damaged.once";

class DamagedLedger {
  public:
    // Reads the ledger in `dir`. `applied` is the index that the application's store has reached,
    // if that is beyond the ledger's end. Throws Failure if a file cannot be opened.
    DamagedLedger(ledger::Env& env, std::string dir, Index applied = {});

    // Describes the first damaged place. It is empty if the ledger is only behind its store.
    const std::string& damage() const { return damage_; }
    ClusterId cluster() const { return state_.state.cluster; }
    LedgerId id() const { return state_.state.ledger; }
    bool has_compaction_point() const { return bool(compaction_point_.index); }
    // Returns the key for the arbiters from an intact CONFIG entry, or an empty string.
    const std::string& arbiter_key() const { return arbiter_key_; }
    Request make_request() const { return gap_->make_request(state_.state.cluster); }
    Response respond(const Request& request) const;

    enum class Outcome {
        // No peer has the missing data. Nothing was changed.
        unchanged,
        // The first gap was filled. The ledger may have further gaps.
        repaired,
        // The ledger now begins after the damage, as if it had been compacted.
        dropped,
        // The ledger now ends before the damage, and is marked as rolled back.
        cut,
    };
    // Performs the first of these repairs that is possible:
    // - Fills the first gap.
    // - Drops the damaged prefix, if a compaction point and `durable` cover it. `durable` is the
    //   index that the application has durably applied, or 0 if that is unknown.
    // - Cuts the ledger, if a peer has an intact ledger that is at least as recent. The part that
    //   is cut off is kept in a subdirectory.
    // While `awaits_peers` is set, the prefix is dropped only to avoid a cut. Throws Failure on an
    // I/O error, or if the ledger has changed since it was read.
    Outcome repair(std::span<const Response> responses, Index durable = {},
                   bool awaits_peers = false);

  private:
    void survey();
    void note_record(const ledger::Segment& view, const ledger::ParsedRecord& record);
    bool has_lost_only_free_space(const ledger::Segment& view) const;
    bool is_end_unknown() const;
    bool is_covered_by(std::span<const Response> responses) const;
    bool fill_gap(std::span<const Response> responses);
    bool drop_prefix(ledger::StateFile& state_file, Index durable);
    bool has_cut_permission() const;
    void replace_segment(const ledger::Segment& view);
    ledger::Segment make_cut_segment() const;
    // `is_covered` is true if a peer has everything that is cut off.
    void cut(ledger::StateFile& state_file, bool is_covered);
    std::string path(const std::string& name) const { return dir_ + "/" + name; }

    ledger::Env& env_;
    const std::string dir_;
    const Index applied_;
    ledger::StateBlock state_;
    std::optional<Gap> gap_;
    std::string damage_;
    // The following fields cover all intact records, including those after the damage.
    ledger::Segments views_;
    // The location of a missing entry has the segment 0.
    ledger::LocationTable table_;
    // The first record of each unbroken chain within a segment, and the checksum that it refers to.
    std::map<ledger::Location, uint32_t> chain_starts_;
    uint32_t last_start_number_ = 0;
    // The highest position that any record mentions.
    Position last_;
    // The position and the payload of the newest compaction point.
    Position compaction_point_;
    std::string compaction_payload_;
    std::string arbiter_key_;
};

}  // namespace assent::repair
