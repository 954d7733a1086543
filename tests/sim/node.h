// A simulated host. It runs the daemon's real Group, and provides the ports (group/ports.h), disk,
// application, clocks and event loop that the group needs.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <set>

#include "attached_app.h"
#include "built_in_app.h"
#include "checks.h"
#include "consensus/core/invariants.h"
#include "cpg.h"
#include "daemon/group/group.h"
#include "disk.h"
#include "path_counts.h"

namespace assent::sim {

// The wall clock at the start of a run, in microseconds since 1970.
constexpr int64_t kWallClockStartUs = 1'800'000'000'000'000;

class World;

// The clock reading at which the daemon can first run after a boot.
constexpr int64_t kUpAtBootUs = 1'000'000;

// The sources of input to a daemon. Lower values are node IDs and stand for peer connections.
constexpr uint32_t kFromCpg = 1'000;
constexpr uint32_t kFromDisk = 1'001;
constexpr uint32_t kFromApplication = 1'002;
constexpr uint32_t kFromTimer = 1'003;
constexpr uint32_t kFromArbiters = 1'004;
// This and higher values stand for client connections.
constexpr uint32_t kFromClients = 1'005;

struct ClockRates {
    // The drift of CLOCK_MONOTONIC_RAW relative to true time, in parts per million.
    int64_t raw_ppm = 0;
};

// A host's clocks in microseconds. `raw_us` is CLOCK_MONOTONIC_RAW, which stops during suspend.
struct Now {
    int64_t raw_us = 0;
    int64_t suspended_us = 0;
    int64_t including_suspend_us() const { return raw_us + suspended_us; }
};

class Node : private ports::Clients,
             private ports::Peers,
             private ports::Multicast,
             private ports::Ledger,
             private ports::Clock,
             private ports::Arbiters,
             private ports::Processes,
             private StepChecker {
  public:
    Node(World& world, NodeId id, const Options& options, ClockRates rates);
    ~Node() override;

    // start() runs the daemon on the current disk contents and retries later if that fails. After
    // stop(), unsynced writes survive in the page cache; after power_loss(), they may be lost.
    void start();
    void stop();
    void power_loss();
    // Stops the daemon as SIGTERM does, which takes up to two seconds.
    void shut_down();
    bool is_shutting_down() const { return is_running() && stopping_incarnation_ == incarnation_; }
    // Boots the host after a delay, unless the daemon is started or stopped in the meantime.
    void boot_later(int64_t delay_us);
    bool is_running() const { return group_ != nullptr; }
    // Returns whether the daemon refuses to start because its ledger is damaged. A wipe clears
    // this.
    bool is_refused() const { return refused_; }
    // Erases all disks. The daemon must be stopped.
    void wipe();
    // Marks the disks as belonging to an abandoned cluster. The invariant checks ignore the node
    // until it is wiped.
    void mark_abandoned() { abandoned_ = true; }
    bool is_abandoned() const { return abandoned_; }
    // A backup of all disks. It can be restored only while the daemon is stopped.
    struct Copy {
        Disk::Copy disk;
        App::Copy app;
        ports::WriteGap write_gap{};
        // See DurabilityOracle::durable_end().
        uint64_t durable_end = 0;
    };
    Copy copy() const;
    void restore(const Copy& copy);
    // A hypervisor's snapshot of the running machine. The core's memory is represented by the
    // events that produced it.
    struct MachineSnapshot;
    // Records all events from the next start on, which memory() requires.
    void record_events() { records_events_ = true; }
    // Returns a snapshot of the machine, or null if the daemon is stopped or busy.
    std::shared_ptr<const MachineSnapshot> memory() const;
    // Resumes the powered-off machine from a snapshot. Its sessions and connections are lost.
    void resume_from_snapshot(const MachineSnapshot& memory);
    // Returns the totals of all daemons that have run on this node.
    PathCounts count_paths() const;
    // Pauses the daemon as SIGSTOP would. Its input is queued in the meantime.
    void pause(int64_t for_us);
    // Pauses the daemon in the middle of a step, after it has read the clock but before it acts.
    void pause_within_step(int64_t for_us) { step_pause_us_ = for_us; }
    // Pauses the machine and all its clocks, as a hypervisor does.
    void freeze(int64_t for_us);
    void resume() { pause(0); }
    bool is_paused() const;
    // Pauses the daemon and stops CLOCK_MONOTONIC_RAW, as a system suspend does.
    void suspend(int64_t for_us);
    void reboot_clock();
    // Sets the drift of CLOCK_MONOTONIC_RAW from now on.
    void drift(int64_t raw_ppm);
    // Multiplies the delay with which the daemon handles its input by `factor`.
    void slow_down(int64_t factor) { slow_ = factor; }

    // Makes the application hang or resume.
    void hang_application(bool on);
    // Restarts an attached application from its durable state. It has no effect on a built-in
    // application.
    void restart_application();
    void set_application_enabled(bool on);
    bool has_application() const { return !process_ || session_; }
    // Makes an attached application reject all writes, or stop doing so.
    void set_application_rejecting(bool on);
    // See AttachedApp. The node must have an attached application.
    void set_storage_stuck(bool is_stuck) { process_->set_storage_stuck(is_stuck); }
    void set_store_differing(bool differs) { process_->set_store_differing(differs); }
    const pb::ResultDispute& dispute() const { return dispute_; }
    // Returns the highest index that the application has ever applied.
    Index highest_applied() const { return highest_applied_; }

    // Returns the boot ID, which changes with each power loss.
    BootIdentity boot() const override { return {uint64_t(id_.value) << 32 | boots_, 0}; }
    void end_process(uint32_t pid);
    // Returns the total time for which the clocks have been frozen since the last boot.
    int64_t frozen_us() const;
    // Sets the wall clock forwards, or backwards if `by_us` is negative.
    void step_wall_clock(int64_t by_us) { wall_offset_us_ += by_us; }

    // Queues a call to the group, or drops it if the daemon is stopped. Calls from one source stay
    // in order.
    using Call = std::function<void(Group&)>;
    void enqueue(uint32_t source, Call call);
    void enqueue(Event event);
    // Returns the current reading of the host's clocks.
    Now clock() const;
    // Returns whether all queued input has been handled.
    bool is_idle() const { return inbox_.empty(); }

    NodeId id() const { return id_; }
    const Replica& replica() const { return group_->replica(); }
    ReplicaView view() const { return replica().view(); }
    status::Status status() const {
        status::Status out;
        replica().fill_status(out);
        return out;
    }
    WriteAvailability availability() const { return replica().evaluate_availability(); }
    const App& app() const { return app_; }
    App& app() { return app_; }
    // Returns the last index that this node had at a time when it was master and full disks had
    // stopped the writes, or 0. Such a master may release a backlog (rule R30).
    Index last_index_without_space() const { return last_index_without_space_; }
    Disk& disk() { return disk_; }
    const Disk& disk() const { return disk_; }
    // Returns whether the ledger starts after the entry that the application needs next.
    bool lacks_snapshot() const { return next(app_.durable_applied()) < disk_.first(); }
    // Returns whether the application needs entries that the ledger no longer has. The node must be
    // running.
    bool needs_snapshot() const { return next(app_.applied()) < disk_.first(); }
    uint64_t incarnation() const { return incarnation_; }
    // Returns the incarnation that the daemon names in its messages.
    Incarnation process_incarnation() const { return options_.incarnation; }

  private:
    struct Input {
        uint32_t source;
        Call call;
    };
    class ProgressPage;

    // ---- ports::Clients
    void reply(uint64_t session, const pb::Reply& reply) override;
    void send(uint64_t session, uint64_t request, const pb::ServerFrame& frame) override;
    void send(uint64_t session, uint64_t request,
              const std::shared_ptr<const std::string>& watched) override;
    void send(uint64_t session, pb::ToApplication&& message) override;
    size_t queued_bytes(uint64_t session) const override;
    ports::User user_of(uint64_t) const override { return {}; }
    void close(uint64_t session, pb::Code code, const std::string& reason) override;
    std::unique_ptr<ports::ProgressPage> share_progress_page(uint64_t session) override;
    bool is_member_lock_held(const std::string&, uint64_t number) const override;
    // ---- ports::Peers
    void send(const std::vector<NodeId>& to, std::string message) override;
    bool forward(NodeId to, std::string forwarded) override;
    bool can_receive_from(NodeId node) const override;
    std::vector<status::Link> connections() const override { return {}; }
    // ---- ports::Multicast
    void send(std::string message) override;
    // ---- ports::Ledger
    void submit(Persist&& unit) override { disk_.submit(std::move(unit)); }
    void read(ports::Reader reader, Index from, Index last_index, uint64_t max_bytes,
              ReadFn done) override;
    Index first() const override { return disk_.first(); }
    void release(Index applied) override { disk_.release(applied); }
    void retain_backlog(std::optional<Index> after) override { disk_.retain_backlog(after); }
    uint64_t measure_backlog(Index after) const override { return disk_.measure_backlog(after); }
    void read_backlog_point(ports::Reader peer, PointFn done) override;
    void record_divergence(const std::string& reason) override;
    void record_dispute(const pb::ResultDispute& dispute) override;
    bool record_invalid_from(Index from) override {
        invalid_from_ = from;
        return true;
    }
    void request_quarantine(const std::string& reason,
                            const std::optional<NodeState>& rejoin_state) override;
    void retire(const std::string& record) override { next_retirement_ = record; }
    void record_retirement(const std::string& record) override {
        retirement_.ParseFromString(record);
    }
    void record_gap(const ports::WriteGap& gap) override { write_gap_ = gap; }
    ports::WriteGap recorded_gap() const override { return write_gap_; }
    ports::LedgerStats stats() const override;
    // ---- ports::Clock
    Now now() const { return stale_clock_ ? *stale_clock_ : clock(); }
    int64_t raw_us() const override { return now().raw_us; }
    int64_t wall_ms() const override;
    int64_t wall_us() const override;
    void wake_at(int64_t raw_us) override;
    void wake_now() override;
    // ---- ports::Arbiters
    void set_addresses(const std::vector<std::string>& addresses) override;
    void send_request(const ClusterId& cluster, const OutgoingArbiterRequest& request) override;
    void measure_loss() override;
    // ---- ports::Processes
    void watch(uint32_t pid) override;
    void unwatch(uint32_t) override {}
    // ---- StepChecker
    void before_step(const Replica& replica, const Event& event) override;
    bool after_step(const Replica& replica, const Update& update) override;

    Disk::Hooks disk_hooks();
    void handle_disk_exit(Disk::ExitCause cause, const std::string& reason);
    bool terminate_daemon();
    void open_group(const Disk::OpenResult& opened);
    void attach_later();
    void attach(Group& group);
    int64_t up_us() const;
    int64_t suspended_us() const;
    void end_suspend();
    void end_freeze();
    std::unique_ptr<Replica> recover_replica(const Disk::OpenResult& opened, Index applied);
    void run(std::unique_ptr<Replica> replica, const Transport& transport);
    void join_cluster();
    void randomize_settings();
    void wake();
    void process_batch();
    void run_loop_iteration();
    void shuffle_sources();
    void check_known_ballot(const Update& update);
    void handle_fatal_error(const std::string& reason);
    void quarantine_data();
    void finish_retirement();
    void update_rollback_state();
    void check_step(const ReplicaView& after, const Update& update);
    void check_votes(const ReplicaView& after);
    bool update_cpg_backlog_tracking();
    void check_cpg_backlog(const Message& multicast);
    int64_t until_raw(int64_t raw_us) const;

    World& world_;
    NodeId id_;
    Options options_;
    TransportOptions transport_;
    SharedRing ring_;
    // The counts of the daemons that have exited.
    PathCounts earlier_paths_;
    ClockRates rates_;
    int64_t slow_ = 1;
    uint32_t boots_ = 0;
    std::set<uint32_t> ended_pids_;
    int64_t booted_at_ = 0;
    // The offset that the raw clock accumulated at earlier drift rates.
    int64_t drifted_us_ = 0;
    // The awake time at which the current drift rate took effect.
    int64_t rate_since_ = 0;
    int64_t suspended_us_ = 0;
    int64_t drifted_in_suspend_us_ = 0;
    // The clock reading of the last step.
    Now last_clock_;
    // 0 if the host is not suspended.
    int64_t suspended_since_ = 0;
    int64_t frozen_us_ = 0;
    // 0 if the host is not frozen.
    int64_t frozen_since_ = 0;
    int64_t frozen_until_ = 0;
    // The sum of all steps of the wall clock.
    int64_t wall_offset_us_ = 0;
    // The duration of the pause that pause_within_step() requested.
    int64_t step_pause_us_ = 0;
    // The clock reading from before a pause within a step.
    std::optional<Now> stale_clock_;
    bool records_events_ = false;
    // The events since the daemon started, if they are being recorded.
    std::shared_ptr<MachineSnapshot> memory_;
    Disk disk_;
    Index last_index_without_space_;

    App app_;
    // The application is hung.
    bool application_hung_ = false;
    // The application is switched off.
    bool application_off_ = false;
    // The built-in application, which exists while the daemon runs.
    std::unique_ptr<BuiltInApp> built_in_;
    // The attached application, which is used instead of a built-in one and outlives the daemon.
    std::unique_ptr<AttachedApp> process_;
    // The progress page of the attached application's last session.
    std::shared_ptr<WriteStep> progress_ = std::make_shared<WriteStep>();
    // The PID of the attached application.
    pid_t pid_ = 1;
    // The session of the attached application, or 0 if it is not attached.
    uint64_t session_ = 0;
    // The number of bytes in flight to the attached application.
    uint64_t session_bytes_ = 0;
    // The time at which the last of those bytes arrive.
    int64_t session_due_ = 0;
    // The recorded divergence, which the real ledger stores durably.
    std::string diverged_;
    pb::ResultDispute dispute_;
    Index highest_applied_;
    ports::WriteGap write_gap_;
    // The first invalid index, which the real ledger stores durably.
    Index invalid_from_;
    // The durable retirement record, and the one with which the group has asked to be replaced.
    pb::RetirementRecord retirement_;
    std::optional<std::string> next_retirement_;

    std::unique_ptr<Group> group_;
    std::unique_ptr<Invariants> invariants_;
    AcceptCheck accepts_;
    ReplicaView before_;
    // The type of the event that is being handled.
    size_t event_kind_ = 0;
    std::deque<Input> inbox_;
    // The input that has been taken from the inbox and is being handled.
    std::deque<Input> batch_;
    bool awake_ = false;
    bool run_again_ = false;
    bool was_paused_ = false;
    bool refused_ = false;
    bool quarantine_requested_ = false;
    // The running process was rolled back with its memory, and exits when it finds out.
    bool was_resumed_ = false;
    bool abandoned_ = false;
    int64_t paused_until_ = 0;
    // The time at which the last queued ledger read finishes. Reads are serialized.
    int64_t reads_until_ = 0;
    struct CpgBacklog {
        Epoch epoch;
        int64_t since;
        uint64_t bytes;
    };
    // The peer connections as last reported to the replica.
    std::vector<NodeId> connections_;
    // For each member, what this master has multicast on CPG since the member last responded.
    std::map<NodeId, CpgBacklog> cpg_backlog_;
    // The time of each node's last heartbeat response.
    std::map<NodeId, int64_t> last_response_us_;
    // For each member of the view, the time since which this node has waited for its rollback
    // check, or INT64_MAX once the check has arrived.
    std::map<NodeId, int64_t> awaiting_rollback_check_;
    uint64_t incarnation_ = 0;
    // The incarnation on which shut_down() was last called.
    std::optional<uint64_t> stopping_incarnation_;
    uint64_t timer_ = 0;
};

}  // namespace assent::sim
