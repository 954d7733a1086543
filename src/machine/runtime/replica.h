// Connects a StateMachine to the daemon as an attached application. The public functions implement
// the assent_replica_* functions of machine.h and throw FatalError where those return an error.
#pragma once

#include <unistd.h>

#include <atomic>
#include <deque>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "client/libassent/borrowed_reactor.h"
#include "common/base/event_fd.h"
#include "machine/runtime/checkpointer.h"
#include "machine/runtime/coordinator.h"
#include "machine/runtime/handle_helpers.h"
#include "machine/runtime/logger.h"
#include "machine/runtime/parked_watches.h"
#include "machine/runtime/result_audit.h"
#include "machine/runtime/result_cache.h"
#include "machine/runtime/state_machine.h"
#include "machine/runtime/switch_voter.h"
#include "machine/runtime/task_monitor.h"

namespace assent::machine {

// Throws FatalError with CS_ERR_BAD_OPERATION if this thread is inside a callback of a replica. A
// call from there could deadlock, and a command that made one would make it on every replica.
void require_outside_callback();

class Replica {
  public:
    Replica(const assent_replica_options_t& options, const assent_machine_type_t& type,
            void* object);
    ~Replica();

    const std::string& group() const { return group_; }
    const std::string& address() const { return address_; }
    int fd() const { return reactor_.fd(); }
    TaskMonitor& task_monitor() { return task_monitor_; }

    // Waits until `until` for work and performs it.
    void dispatch(lib::Time until);
    // Makes dispatch() fail with CS_ERR_INTERRUPT. It is async-signal-safe.
    void stop();

    // ---- For clients in the same process. Any thread may call these functions.

    // Returns whether a blocking call in this thread would keep the replica from being dispatched.
    bool needs_this_thread() const;
    // Performs the pending work without waiting. An error is kept for the next dispatch().
    void process() noexcept;
    // Runs a query if this replica's state is valid and has `min_index`.
    // Returns the applied index, or nothing if the query must go through the daemon.
    std::optional<uint64_t> try_query(const pb::MachineCall& call, uint64_t min_index,
                                      uint64_t client, pb::MachineResult& result);

  private:
    struct DeferredWrite {
        WriteStamp stamp;
        std::string payload;
    };

    struct WaitingRead {
        uint64_t token = 0;
        pb::MachineQuery query;
        Sender sender;
        lib::Time arrival;
    };

    assent_model_v1_data_t make_model(const assent_replica_options_t& options,
                                      uint32_t version) const;
    // Runs `work` with the state locked. If it throws, the replica stops.
    template <typename Work> void run_locked(Work&& work) noexcept;
    // Is the libassent callback that calls the member function `Handler` with the state locked.
    template <auto Handler, typename... Args> static void invoke(void* replica, Args... args);
    // Like invoke(), but for a function of Checkpointer, which must see all confirmed writes.
    template <auto Handler, typename... Args>
    static void invoke_checkpointer(void* replica, Args... args);
    void report_mastership(uint64_t fencing_number);
    // Performs the periodic work on the state. Returns when it must be called again.
    lib::Time tick_components(lib::Time now);
    // The result points into the members of this object.
    std::vector<assent_fault_t> list_faults() const;
    // Publishes the versions, the faults and the counters. Returns when it must be called again.
    lib::Time publish_report(lib::Time now);
    bool is_ready() const {
        return is_state_valid_ && !checkpointer_.is_replay_unverified() &&
               !machine_.awaits_creation();
    }

    void handle_prepare(const assent_entry_t* entry);
    void handle_confirm(const assent_entry_t* entry);
    void handle_members(const assent_entry_t* entry, const assent_membership_t* membership);
    void follow_history(const assent_entry_t& entry);
    void handle_query(uint64_t token, const void* data, size_t length);
    void load_snapshot(uint64_t token, int fd, uint64_t index, assent_cluster_id_t cluster);
    void handle_attachment(const assent_application_state_t* state);
    void handle_validity(bool is_valid);
    void start_snapshot(uint64_t token, int fd);
    // Parses `payload` into `write_`, which is left empty if the payload is malformed.
    void parse_write(std::string_view payload);
    void apply_write(const WriteStamp& stamp, std::string_view payload);
    void apply_deferred_writes();
    // Reports a switch of the version, and saves the state in its new form.
    void handle_version_change(uint32_t previous_version);
    // Gives up the state after a failed commit of a switch at `index`, and requests a snapshot.
    void discard_state(uint64_t index, const SwitchFailure& failure);
    // Fills `reply_`, or fails if the query is refused.
    Result<void> run_control_query(const Sender& sender);
    // Runs the calls of `query`, and answers the read.
    void run_queries(uint64_t token, const pb::MachineQuery& query, const Sender& sender);
    // Runs waiting reads for the rest of this turn, and refuses those that have waited too long.
    void serve_waiting_reads();
    // Answers a read with `reply_`, or with `error` unless that is null.
    void send_reply(uint64_t token, const char* error = nullptr);
    void describe_replica();
    void log_failure(std::string_view source, const pb::MachineResult& result);

    const std::string group_;
    const std::string address_;
    void* const object_;
    void (*const on_mastership_)(void*, uint64_t);
    const Logger logger_;
    // The sender of the queries that do not pass through the daemon.
    const Sender own_sender_;

    // Held while the replica performs work, but not while it waits for work.
    std::mutex dispatch_mutex_;
    // Held in addition while the next three members are used, because try_query() uses them too.
    std::mutex state_mutex_;
    StateMachine machine_;
    // Whether the daemon allows `machine_` to be served.
    bool is_state_valid_ = false;
    // The reason why the replica has stopped, if it has.
    std::optional<FatalError> error_;

    const OwnedHandle handle_;
    Checkpointer checkpointer_;
    Coordinator coordinator_;
    SwitchVoter switch_voter_;
    ResultAudit result_audit_;
    ResultCache result_cache_;
    ParkedWatches watches_;
    TaskMonitor task_monitor_;
    // Why `machine_` is undefined and must be replaced with a snapshot, or empty.
    std::string state_loss_;
    // The history of the last confirmed write.
    uint64_t write_history_ = 0;
    bool has_been_ready_ = false;
    const bool should_signal_readiness_;
    lib::Time next_report_;
    // For each method that has failed, when its next failure may be logged.
    std::map<std::string, lib::Time> next_log_times_;
    // A hash of the last report in this session.
    uint64_t report_hash_ = 0;
    // The confirmed writes that process() applies after it has sent its acceptances. The daemon's
    // window bounds their size.
    std::vector<DeferredWrite> deferred_writes_;
    // The time that queries have taken in this call of process(), and the reads that were left for
    // a later call. The daemon's window bounds their number.
    lib::Clock::duration query_time_{};
    std::deque<WaitingRead> waiting_reads_;

    const lib::BorrowedReactor borrowed_ = lib::borrow_reactor(handle_.get());
    // Combines the handle's events, the next tick and `stop_event_`.
    lib::Reactor& reactor_ = *borrowed_.reactor;
    lib::Time reactor_deadline_ = lib::kNever;
    EventFd stop_event_;
    const pid_t process_ = ::getpid();
    std::atomic<bool> is_stop_requested_ = false;
    std::atomic<bool> has_stopped_ = false;
    // The thread that last called dispatch(), or else the thread that opened the replica.
    std::atomic<std::thread::id> loop_thread_ = std::this_thread::get_id();
    uint64_t reported_fencing_number_ = 0;

    // These buffers are members so that their memory is reused.
    pb::MachineWrite write_;
    pb::MachineQuery query_;
    pb::MachineReply reply_;
    std::string encoded_reply_;
};

}  // namespace assent::machine
