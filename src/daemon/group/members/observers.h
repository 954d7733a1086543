// Streams a group's events to clients that are not members (rule R28). An observer affects neither
// the ledger, nor a position, nor a receipt.
#pragma once

#include "daemon/group/members/local_members.h"

namespace assent {

class Observers {
  public:
    // The objects that the references and `ports` refer to must outlive this object.
    Observers(LocalMembers::Options options, const LocalMembers& members, const Roster& roster,
              const DecidedEntryCache& cache, const Core& core, const Ports& ports)
        : options_(std::move(options)), members_(members), roster_(roster), cache_(cache),
          core_(core), ports_(ports) {}

    // Handles a JoinRequest with GroupMember.is_observer.
    void start(uint64_t session, const pb::Request& request);
    void handle_update(uint64_t session, const pb::MemberUpdate& update);
    void handle_session_closed(uint64_t session);
    // Must be called every ApplicationDriver::kTickUs.
    void tick();
    // Sends the events that are due. Must be called at the end of each batch.
    void flush();
    bool empty() const;

  private:
    // A slot is reused instead of destroyed, because a ledger read may still refer to its feed.
    struct Slot {
        std::unique_ptr<DecidedEntryFeed> feed;
        // Null while the slot is free.
        std::unique_ptr<Subscription> subscription{};
        uint64_t session = 0;
        uint64_t request = 0;

        void release();
    };
    // Returns a refusal, or nothing if the observer has started.
    std::optional<pb::Reply> try_start(uint64_t session, const pb::Request& request);
    // Returns null if the limit is reached.
    Slot* allocate_slot();
    void send(const Slot& slot, pb::MemberEvents events);

    const LocalMembers::Options options_;
    const LocalMembers& members_;
    const Roster& roster_;
    const DecidedEntryCache& cache_;
    const Core& core_;
    const Ports ports_;
    std::deque<Slot> slots_;
};

}  // namespace assent
