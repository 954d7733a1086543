// Serves the requests with which assentctl saves, restores and discards backlogs (rule R30).
#pragma once

#include "daemon/group/members/local_members.h"

namespace assent {

class BacklogRequests {
  public:
    // The objects that the references and `ports` refer to must outlive this object.
    BacklogRequests(LocalMembers::Options options, const Roster& roster,
                    const DecidedEntryCache& cache, const Core& core, const Ports& ports)
        : options_(std::move(options)), roster_(roster), cache_(cache), core_(core), ports_(ports),
          feed_reader_(std::make_shared<FeedReader>(ports.ledger, ports::Reader::backlog)) {}

    // Handles a BacklogRequest. The reply is BUSY while another is pending.
    void start(uint64_t session, const pb::Request& request);
    void handle_session_closed(uint64_t session);
    // Sends the reply if it is due. Must be called at the end of each batch.
    void flush();
    // Returns the index after which a backup in progress still needs the entries.
    std::optional<Index> read_position() const {
        return reader_ ? std::optional(reader_->sent_index()) : std::nullopt;
    }

  private:
    struct Pending {
        uint64_t session = 0;
        pb::Request request;
        // The roster's index when the request arrived.
        Index roster_index;
        int64_t deadline_us = 0;
    };
    void seek(Index after);
    // Fills in `reply`, and returns whether the reader has advanced.
    bool read(const pb::RestoredBacklog& range, pb::Reply& reply);

    const LocalMembers::Options options_;
    const Roster& roster_;
    const DecidedEntryCache& cache_;
    const Core& core_;
    const Ports ports_;
    std::optional<Pending> pending_;
    const std::shared_ptr<FeedReader> feed_reader_;
    // A backup reads like a subscriber that never joins. The reader lasts as long as its session.
    std::optional<Subscription> reader_;
    uint64_t reader_session_ = 0;
};

}  // namespace assent
