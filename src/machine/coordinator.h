// The work of a replica that depends on real time. Every replica keeps its own membership alive.
// The master's replica also writes when a timer is due, removes silent members, and obtains a
// fencing number. Each of these decisions takes effect through a write, so that all replicas see it
// at the same position among the commands.
//
// Only the thread that is dispatching the replica may use this class.
#pragma once

#include <map>
#include <string>

#include "libassent/reactor.h"
#include "machine/logger.h"
#include "machine/state_machine.h"

namespace assent::machine {

class Coordinator {
  public:
    // `machine` and `logger` must outlive this object, and `handle` must be finalized before it is
    // destroyed.
    Coordinator(const assent_replica_options_t& options, assent_handle_t handle,
                const StateMachine& machine, const Logger& logger);

    uint64_t client_id() const { return client_id_; }
    void set_attached(bool is_attached) { is_attached_ = is_attached; }
    void set_role(bool is_master, uint64_t epoch);
    // Restarts the master task with a new fencing number, because the group's history may be new.
    void handle_history_change() { own_fencing_number_ = 0; }
    // Joins again, because a snapshot may lack this replica and the announcement of its program.
    void handle_state_replaced();
    // Notes a write of `epoch` that the state machine has just applied.
    void observe_write(const pb::MachineWrite& write, uint64_t epoch);
    // Tells the daemon how long a member or a master task can outlast the group's last response.
    // Call it whenever the state has been loaded.
    void report_longest_timeout();
    // Records that `client` is alive. Returns whether it is a member.
    bool handle_keepalive(uint64_t client, uint64_t cluster);

    // Submits the requests that are due, and returns when it must be called again at the latest.
    lib::Time tick(lib::Time now);
    // Returns the fencing number under which the author's master task may run, or 0.
    uint64_t fencing_number() const;

    // Gives up mastership and starts to report this replica's departure.
    void start_leaving();
    // Returns whether the request of start_leaving() is still outstanding.
    bool is_leaving() const { return leave_.is_outstanding; }

  private:
    // A kind of request of which at most one is outstanding.
    struct RequestSlot {
        Coordinator* owner;
        // Handles a successful reply, or is null.
        void (Coordinator::*on_success)(const assent_reply_t&) = nullptr;
        bool is_outstanding = false;
        // The earliest time for the next request.
        lib::Time not_before{};
    };

    // Returns whether `slot` may be used now. Otherwise, arranges for a tick when it may.
    bool is_ready(const RequestSlot& slot, lib::Time now);
    void submit_write(RequestSlot& slot, pb::MachineWrite write);
    void submit_keepalive(lib::Time now);
    void mark_submitted(RequestSlot& slot, cs_error_t error);
    static void on_reply(assent_handle_t, const assent_reply_t* reply, void* slot);
    void handle_failure(RequestSlot& slot, const assent_reply_t& reply);
    void handle_join_reply(const assent_reply_t& reply);
    void handle_keepalive_reply(const assent_reply_t& reply);

    void run_master_duties(lib::Time now);
    void schedule_timer_write(lib::Time now);
    void schedule_upgrade_write(lib::Time now);
    // See assent_lease_clock_get(3).
    std::chrono::microseconds read_lease_clock() const;
    void remove_silent_members();

    const assent_handle_t handle_;
    const StateMachine& machine_;
    const Logger& logger_;
    const uint64_t client_id_;
    const std::chrono::milliseconds member_timeout_;
    const bool wants_fencing_number_;

    bool is_attached_ = false;
    bool is_member_ = false;
    // Whether the next tick on the master searches for silent members.
    bool is_member_check_due_ = false;
    // The epoch in which this replica is master, or 0.
    uint64_t master_epoch_ = 0;
    // The fencing number that this replica obtained since it last became master, or 0.
    uint64_t own_fencing_number_ = 0;
    // When this replica's last keepalive was answered.
    lib::Time last_contact_;
    // For each member, the lease clock's reading when this master received its last keepalive.
    std::map<uint64_t, std::chrono::microseconds> last_heard_;
    // When the state machine last applied a write, and thereby advanced the clock of its timers.
    lib::Time last_write_time_;
    // When the master writes so that the group can switch to a newer version.
    lib::Time upgrade_write_time_ = lib::kNever;
    std::string logged_failure_;
    lib::Time next_tick_ = lib::kNever;

    RequestSlot join_{this, &Coordinator::handle_join_reply};
    RequestSlot keepalive_{this, &Coordinator::handle_keepalive_reply};
    RequestSlot timer_{this};
    RequestSlot lead_{this};
    RequestSlot leave_{this};
};

}  // namespace assent::machine
