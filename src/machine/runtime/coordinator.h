// The work of a replica that depends on real time. Every replica announces its program and joins
// the group. The master's replica also writes when a timer is due, and obtains a fencing number.
// Each of these decisions takes effect through the ledger, so that all replicas see it at the same
// position among the commands.
//
// Only the thread that is dispatching the replica may use this class.
#pragma once

#include <map>
#include <string>

#include "client/libassent/reactor.h"
#include "machine/runtime/logger.h"
#include "machine/runtime/state_machine.h"

namespace assent::machine {

class Coordinator {
  public:
    // `machine` and `logger` must outlive this object, and `handle` must be finalized before it is
    // destroyed.
    Coordinator(const assent_replica_options_t& options, assent_handle_t handle,
                const StateMachine& machine, const Logger& logger);

    uint64_t client_id() const { return client_id_; }
    bool is_master() const { return master_epoch_ != 0; }
    void set_attached(bool is_attached) { is_attached_ = is_attached; }
    void set_role(bool is_master, uint64_t epoch);
    // Restarts the master task with a new fencing number, because the history or the class is new.
    void restart_task() { own_fencing_number_ = 0; }
    // Announces the program again, because a snapshot may lack the announcement.
    void handle_state_replaced() {
        must_repeat_announcement_ = announcement_.is_outstanding;
        restart_task();
        has_announced_ = false;
        operations_.clear();
        sent_operation_.Clear();
    }
    // Submits a control operation at the next tick, and retries it until it is confirmed. It
    // replaces an unsent operation of the same kind.
    void queue_operation(pb::MachineWrite write) {
        const pb::MachineWrite::ControlCase kind = write.control_case();
        operations_[kind] = std::move(write);
    }
    // Notes a write of `epoch` that the state machine has just applied.
    void observe_write(const pb::MachineWrite& write, uint64_t epoch);

    // Submits the requests that are due, and returns when it must be called again at the latest.
    lib::Time tick(lib::Time now);
    // Returns the fencing number under which the author's master task may run, or 0.
    uint64_t fencing_number() const;

    // Gives up mastership and starts to report this replica's departure.
    void start_leaving();
    // Returns whether the departure that start_leaving() has requested is still pending.
    bool is_leaving() const { return join_.is_outstanding; }

  private:
    // A kind of request of which at most one is outstanding.
    struct RequestSlot {
        Coordinator* owner;
        bool is_outstanding = false;
        // The earliest time for the next request.
        lib::Time not_before{};
    };

    // Returns whether `slot` may be used now. Otherwise, arranges for a tick when it may.
    bool is_ready(const RequestSlot& slot, lib::Time now);
    void submit_write(RequestSlot& slot, pb::MachineWrite write);
    void submit_join();
    void submit_next_operation(lib::Time now);
    void mark_submitted(RequestSlot& slot, cs_error_t error);
    static void on_reply(assent_handle_t, const assent_reply_t* reply, void* slot);
    static void on_member_event(assent_handle_t, const assent_member_event_t* event, void* self);
    void handle_failure(RequestSlot& slot, cs_error_t error, assent_cause_t cause,
                        const char* reason);

    void run_master_duties(lib::Time now);
    void schedule_timer_write(lib::Time now);
    void schedule_upgrade_write(lib::Time now);

    const assent_handle_t handle_;
    const StateMachine& machine_;
    const Logger& logger_;
    const uint64_t client_id_;
    const uint32_t member_timeout_ms_;
    const bool wants_fencing_number_;

    bool is_attached_ = false;
    bool has_announced_ = false;
    // Whether a snapshot may have skipped the outstanding announcement, and the votes it caused.
    bool must_repeat_announcement_ = false;
    // Whether this replica is a member that has recently heard from a working group.
    bool has_contact_ = false;
    // The epoch in which this replica is master, or 0.
    uint64_t master_epoch_ = 0;
    // The fencing number that this replica obtained since it last became master, or 0.
    uint64_t own_fencing_number_ = 0;
    // When the state machine last applied a write, and thereby advanced the clock of its timers.
    lib::Time last_write_time_;
    // When the master writes next during a switch.
    lib::Time upgrade_write_time_;
    std::string logged_failure_;
    lib::Time next_tick_ = lib::kNever;

    RequestSlot announcement_{this};
    // The request is outstanding for as long as the membership lasts.
    RequestSlot join_{this};
    RequestSlot timer_{this};
    RequestSlot lead_{this};
    RequestSlot operation_{this};
    pb::MachineWrite sent_operation_;
    std::map<pb::MachineWrite::ControlCase, pb::MachineWrite> operations_;
};

}  // namespace assent::machine
