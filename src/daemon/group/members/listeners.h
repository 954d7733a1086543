// Streams a group's events to clients that are not members (rule R28). A listener affects neither
// the ledger, nor a position, nor a receipt.
#pragma once

#include "daemon/group/members/local_members.h"

namespace assent {

class Listeners {
  public:
    // The objects that the references and `ports` refer to must outlive this object.
    Listeners(LocalMembers::Options options, const LocalMembers& members, const Roster& roster,
              const DecidedEntryCache& cache, const Core& core, const Ports& ports)
        : options_(std::move(options)), members_(members), roster_(roster), cache_(cache),
          core_(core), ports_(ports) {}

    // Handles a JoinRequest with GroupMember.is_listener.
    void start(uint64_t session, const pb::Request& request);
    void handle_update(uint64_t session, const pb::MemberUpdate& update);
    void handle_session_closed(uint64_t session);
    // Must be called every ApplicationDriver::kTickUs.
    void tick();
    // Sends the events that are due. Must be called at the end of each batch.
    void flush();
    bool empty() const { return streams_.empty(); }

  private:
    // Returns a refusal, or nothing if the listener has started.
    std::optional<pb::Reply> try_start(uint64_t session, const pb::Request& request);

    const LocalMembers::Options options_;
    const LocalMembers& members_;
    const Roster& roster_;
    const DecidedEntryCache& cache_;
    const Core& core_;
    const Ports ports_;
    const EventSender sender_{core_, ports_};
    FeedReaderPool readers_{ports_.ledger, ports::Reader::first_listener};
    StreamTable<Subscription> streams_;
};

}  // namespace assent
