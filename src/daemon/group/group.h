// One replicated application on this node. A Group connects the consensus core, the client requests
// and the application's driver. Every input becomes an event for the core, and the Group executes
// the resulting updates in order.
// A Group has no threads, clocks or file descriptors of its own, and uses the interfaces in ports.h
// instead. It is not thread-safe. Inputs are batched: the caller must call end_batch() when it has
// no more inputs for the moment.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>

#include "consensus/core/replica.h"
#include "consensus/core/run.h"
#include "consensus/transport/transport.h"
#include "consensus/wire/message_codec.h"
#include "corosync/cluster.h"
#include "daemon/group/cluster_peers.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/driver/comparisons.h"
#include "daemon/group/members/member_service.h"
#include "daemon/group/options.h"
#include "daemon/group/ports.h"
#include "daemon/group/replica_core.h"
#include "daemon/group/requests/requests.h"
#include "daemon/group/restore/coordinator.h"
#include "daemon/group/status/group_reporter.h"
#include "daemon/group/transfers/ledger_holds.h"
#include "daemon/group/transfers/peer_snapshots.h"
#include "daemon/group/watches/watches.h"

namespace assent {

// Observes every step of the core, so that invariants can be checked.
class StepChecker {
  public:
    virtual ~StepChecker() = default;
    virtual void before_step(const Replica& replica, const Event& event) = 0;
    // Returns false to discard the update and stop the group from processing further events.
    virtual bool after_step(const Replica& replica, const Update& update) = 0;
};

class Group : private ReplicaCore, private DriverCallbacks {
  public:
    Group(const GroupOptions& options, std::unique_ptr<Replica> replica, const Transport& transport,
          const Ports& ports, StepChecker* checker = nullptr);
    ~Group() override;

    // Starts the replica. Must be called once, before any input is passed to the group.
    void start();

    const std::string& name() const { return options_.name; }
    const Replica& replica() const { return *replica_; }
    const Transport& transport() const { return transport_; }
    const MemberService& member_service() const { return members_; }

    // ---- Inputs from the cluster, the ledger and the timer

    // Passes an event directly to the core, for example a change of the view or the quorum, a
    // completed ledger write, or a change of the free disk space.
    void on_event(Event&& event);
    // Handles a new nodelist. `is_removed` is true if a newer nodelist no longer contains this
    // node.
    void on_nodelist(const Cluster& cluster, bool is_removed);
    // Sets the list of connected nodes, which must be in ascending order.
    void on_connections(const std::vector<NodeId>& connected);
    // Handles a new connection from `node`. Messages on its previous connection may have been lost.
    void on_incoming_connection(NodeId node);
    // Handles a protocol message from a peer. `via_cpg` is true if it arrived through corosync and
    // false if it arrived over a peer connection.
    void on_message(wire::Envelope&& envelope, bool via_cpg);
    void on_forwarded(NodeId from, const pb::Forwarded& forwarded);
    // Collects the work that the built-in application's thread has completed.
    void on_application_completions() { driver_->process_completions(); }
    // Handles the exit of a process that was watched through ports::Processes.
    void on_process_exited(uint32_t pid) { driver_->handle_process_exit(pid); }
    // Runs the timers that are due. See ports::Clock::wake_at().
    void on_timer();
    // Ends a batch of inputs: sends everything that was collected, and sets the next timer.
    void end_batch();

    // ---- Inputs from client sessions

    ClientId create_client_id() override;
    // Returns whether the request reveals secrets, and so requires admin permission.
    bool reveals_secrets(const pb::Request& request) const {
        const pb::GroupMember& member = request.join().member();
        if (request.has_watch() || member.is_listener() || member.is_subscriber())
            return driver_->has_private_writes();
        return driver_->is_secrets_query(request.read().query());
    }
    bool is_renewal(const pb::Request& request) const {
        return request.has_write() && driver_->is_renewal(request.write().data());
    }
    void on_request(uint64_t session, pb::Request&& request);
    // Handles a frame that continues an open request, such as a watch or a snapshot transfer.
    // Frames for requests of other groups are ignored.
    void on_request_frame(uint64_t session, const pb::ClientFrame& frame);
    void on_session_closed(uint64_t session);
    // Handles an Attach request from `process` and fills in `reply`. If the request is accepted,
    // the caller must queue the reply and then call on_attached().
    void on_attach(const AttachingProcess& process, const pb::Attach& attach,
                   pb::AttachReply& reply) {
        driver_->attach(process, attach, reply);
    }
    void on_attached(uint64_t session) { driver_->activate(session); }
    void on_application_message(uint64_t session, const pb::FromApplication& message) {
        driver_->handle_message(session, message);
    }

    // ---- Functions for the daemon

    // Prepares an orderly stop, for which a master hands over. Calls `done` when that has succeeded
    // or failed. The callback must not destroy the group.
    void leave(std::function<void()> done);
    GroupReporter& reporter() { return reporter_; }
    const Backlogs& backlogs() const { return members_.backlogs(); }
    // Returns the secret for the arbiters, which survives a restore. It is empty before a
    // bootstrap.
    const std::string& arbiter_key() const {
        return config().cluster ? config().arbiter_key : cohort_.record().arbiter_key();
    }
    restore::Involvement restore_involvement() const { return cohort_.involvement(); }
    using ReplicaCore::cluster;

  private:
    // ---- Core
    void run(Event&& event) override;
    void post(Event&& event) override { events_.push_back(std::move(event)); }
    void post_write(event::Submit&& write) override {
        std::vector<event::Submit>& writes = select_request_batch().writes;
        if (writes.size() == 1) writes.reserve(kMaxRunEntries);
        writes.push_back(std::move(write));
    }
    void post_read(event::Read read) override;
    bool can_accept_renewals() const override {
        return replica_->can_accept_renewals() && !cohort_.are_writes_stopped();
    }
    // ---- DriverCallbacks
    void on_applied(Index upto, const std::vector<AppliedResult>& results) override;
    void on_query_response(Token token, const Result<std::string>& response,
                           Index applied) override;
    void on_query_interrupted(Token token) override;
    void on_digest(Index index, uint64_t digest) override {
        if (comparisons_.add_state_digest(index, digest)) needs_flush_ = true;
    }
    void on_digest_duration(int64_t us) override { comparisons_.record_duration(us); }
    void on_store_replaced() override {
        comparisons_.handle_store_replaced();
        agreement_.handle_store_replaced();
    }
    void submit_client_request(uint64_t session, pb::Request&& request) override;
    void submit_own_request(pb::Request&& request) override;
    void submit_to_ledger(Persist&& request, int64_t now_us) override;
    bool is_own_application_bottleneck(int64_t now_us) const override {
        return reporter_.is_own_application_bottleneck(now_us);
    }

    event::ClientRequests& select_request_batch();
    // Queues the collected reads for the core, unless further reads are likely to follow at once.
    void maybe_submit_collected_reads();
    MemberService::Options member_options();
    void handle_own_reply(const pb::Reply& reply);
    void deliver_decided_entries(std::vector<DecidedEntry>&& entries);
    void process_queued_events();
    void step(Event&& event);
    void execute_update(Update&& update);
    void track_writes(const Persist& request);
    void send(OutgoingMessage&& outgoing, int64_t now_us);
    void report_transport_state();
    void serve_entries(const ReadEntriesRequest& request);
    void release_ledger_entries(int64_t now_us);
    void track_master_change(Epoch ballot);
    void track_catch_up();
    void arm_timer();
    void report_snapshot_progress();
    void maybe_finish_leaving();
    void request_history_end();
    bool try_reply_immediately(uint64_t session, const pb::Request& request);
    void on_snapshot_request(uint64_t session, const pb::Request& request);
    void on_restore_message(NodeId from, const std::string& bytes);
    void request_bootstrap_from_peers();
    std::optional<pb::LeaseHolders> list_holders() const;
    void advance_retirement();

    const GroupOptions options_;
    ClusterPeers peers_;
    const Ports ports_;
    StepChecker* const checker_;
    Transport transport_;
    restore::Cohort cohort_;
    restore::Coordinator restore_coordinator_;
    DecidedEntryCache cache_;
    LedgerHolds ledger_holds_;
    const std::unique_ptr<ApplicationDriver> driver_;
    PeerSnapshots peer_snapshots_;
    Agreement agreement_;
    Requests requests_;
    Watches watches_;
    Comparisons comparisons_;
    // Set while a ledger that was not a voter at startup catches up. The value is the lowest last
    // index that a master has reported, or kUnknownCatchUpIndex.
    std::optional<Index> catch_up_index_;
    MemberService members_;
    GroupReporter reporter_;

    std::deque<Event> events_;
    // The linearizable reads that will share the next round.
    struct {
        std::vector<event::Read> reads;
        // When the first of them arrived, and whether one has arrived in the current batch.
        int64_t since_us = 0;
        bool has_grown = false;
    } collected_;
    // The time of the core's most recent step.
    int64_t last_step_time_us_ = 0;
    bool is_stepping_ = false;
    // Whether the checker or a restore has stopped the group.
    bool is_stopped_ = false;
    // Whether any input has been processed since the last flush.
    bool needs_flush_ = false;
    // The time at which the core needs its next Tick event.
    int64_t deadline_us_ = kNever;
    // The time of the next call to Requests::tick().
    int64_t next_requests_tick_us_ = kNever;
    // The time of the next periodic tick of the driver, the watches and the members.
    int64_t next_periodic_tick_us_ = 0;
    // The wake-up time that was last passed to the clock.
    int64_t scheduled_wakeup_us_ = kNever;

    struct Role {
        NodeId master;
        Epoch ballot;
        bool is_master = false;
        bool operator==(const Role&) const = default;
    } role_;
    std::vector<NodeId> connections_;
    std::function<void()> leave_callback_;
    // The snapshot progress that was last reported to the core.
    LoadProgress reported_progress_;
};

}  // namespace assent
