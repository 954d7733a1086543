// Combines the parts of a group that concern members, subscribers and acknowledgements (rules R28
// to R30), and carries their messages between the nodes.
#pragma once

#include "daemon/group/members/ack_waits.h"
#include "daemon/group/members/backlog_requests.h"
#include "daemon/group/members/backlogs.h"
#include "daemon/group/members/listeners.h"
#include "daemon/group/members/local_members.h"
#include "daemon/group/members/member_keeper.h"
#include "daemon/group/members/receipt_source.h"
#include "proto/peer.pb.h"

namespace assent {

class MemberService {
  public:
    // `send_report` is ignored.
    using Options = LocalMembers::Options;

    // `last_entry` is the last decided MEMBERS entry, or null. The objects that the references and
    // `ports` refer to must outlive this object.
    MemberService(const Options& options, const EntryPtr& last_entry,
                  const DecidedEntryCache& cache, ApplicationDriver& driver, Core& core,
                  const Ports& ports);

    // These functions return false if the input is meant for another part of the group.
    bool handle_request(uint64_t session, const pb::Request& request);
    bool handle_forwarded(NodeId from, const pb::Forwarded& forwarded);
    bool handle_query_response(Token token, const Result<std::string>& response);

    // Refuses a write that would wait for a node outside the group, and then returns true.
    bool refuse_unknown_node(uint64_t session, const pb::Request& write);

    void handle_update(uint64_t session, const pb::MemberUpdate& update) {
        local_.handle_update(session, update);
        listeners_.handle_update(session, update);
    }
    void handle_session_closed(uint64_t session);
    void handle_master_change();
    // Must be called after the core has received `view`. See RingMembership::handle_view().
    void handle_view(const event::View& view);
    // Must receive every decided MEMBERS entry in order.
    void handle_decided(const Entry& entry);
    // Continues after `last_entry`, because the ledger was reset to a compaction point.
    void handle_ledger_reset(const EntryPtr& last_entry);

    // Must be called every ApplicationDriver::kTickUs.
    void tick();
    // Must be called at the end of each batch, and at deadline_us(). `next_index` is the index that
    // the ledger's next entry will get.
    void flush(Index next_index);
    int64_t deadline_us() const { return waits_.deadline_us(); }

    // Makes the ledger keep the subscribers' backlogs. Must precede each release of entries.
    void retain_backlogs();
    void record_refused_write() { backlogs_.record_refused_write(); }
    const Backlogs& backlogs() const { return backlogs_; }

    bool has_subscribers() const { return local_.has_subscribers() || !listeners_.empty(); }
    // Returns this group's part of the reply to a CpgMembersRequest for `cpg_name`.
    std::vector<pb::GroupMember> list_cpg_members(const std::string& cpg_name) const;
    // Returns the longest time for which a client may rely on its membership without contact.
    uint64_t longest_timeout_ms() const;

  private:
    Options connect(Options options);
    void handle_report(NodeId from, pb::MemberReport report);
    void send_report(pb::MemberReport report);
    void send_query(NodeId to, const pb::ReceiptQuery& query);
    void send_receipts(NodeId to, const pb::ReceiptReport& report);

    const std::string group_;
    const NodeId node_;
    // The master that this node follows, or that it followed last.
    NodeId last_master_;
    Core& core_;
    const Ports ports_;
    Roster roster_;
    RingMembership ring_{roster_, core_};
    Backlogs backlogs_;
    MemberKeeper keeper_;
    LocalMembers local_;
    Listeners listeners_;
    ReceiptSource receipts_;
    AckWaits waits_;
    BacklogRequests backlog_requests_;
};

}  // namespace assent
