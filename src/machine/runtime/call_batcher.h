// Turns the calls of one client into writes and reads, and their replies into results.
//
// Commands, linearizable queries and local queries each have a lane, in which at most one request
// is outstanding. The calls that start in the meantime form the next request. The cost of a ledger
// entry is thus shared by many commands, while a lone call is never delayed. One write at a time
// also keeps the commands in order when a paused write is sent again.
//
// The class is not thread-safe. The mutex that is passed to the constructor must be held during
// every call, and must not be held while the handle is dispatched.
#pragma once

#include <array>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "client/libassent/reactor.h"
#include "machine/runtime/output.h"

namespace assent::machine {

struct PendingCall {
    assent_method_kind_t kind = ASSENT_METHOD_COMMAND;
    assent_read_level_t level = ASSENT_READ_LINEARIZABLE;
    pb::MachineCall call;
    uint32_t flags = 0;
    lib::Time deadline;
    // Receives the result from a dispatch. It is null if a thread is waiting for the call instead.
    assent_result_fn_t done = nullptr;
    void* user = nullptr;

    bool is_finished = false;
    pb::MachineResult result;
    uint64_t index = 0;
    // The daemon's code and cause for a request that failed, or 0.
    int daemon_code = 0;
    assent_cause_t daemon_cause = ASSENT_CAUSE_NONE;

    size_t size() const {
        return call.method().size() + call.arguments().size() + call.idempotency_key().size() +
               call.on_behalf_of().size();
    }
    bool may_use_disk_reserve() const { return flags & ASSENT_METHOD_USE_DISK_RESERVE; }
};
using CallPtr = std::shared_ptr<PendingCall>;

class CallBatcher {
  public:
    struct Options {
        assent_handle_t handle = 0;
        uint64_t client = 0;
        uint64_t fencing_number = 0;
        // The time for which a call may be outstanding after its deadline.
        lib::Clock::duration tolerance{};
        // The replicas for which commands wait, or null. It must outlive the batcher.
        const assent_acks_t* acks = nullptr;
    };

    // `on_finished` is called once for each call, with `mutex` held. The handle must be finalized
    // before this object is destroyed.
    CallBatcher(const Options& options, std::mutex& mutex,
                std::function<void(CallPtr)> on_finished);

    // Queues a call. Its deadline must not be much earlier than that of the previous call.
    void add(CallPtr call);
    // Returns whether send() has anything to do.
    bool can_send() const;
    // Submits a request for each idle lane that has calls.
    void send();
    // Fails all calls with `reason`, and ignores their replies. No call may be added afterwards.
    void cancel(const std::string& reason);
    // Makes later commands conditional on the membership that began at `index` in `cluster`.
    void mark_joined(uint64_t index, assent_cluster_id_t cluster);
    // Fills in the kind and the flags of a call whose kind is unspecified, provided that a replica
    // has described its method.
    void resolve_method(PendingCall& call) const;
    // Returns the index that a local query must see, which is that of the client's last command.
    uint64_t find_own_index();

  private:
    // The calls in the lane `kLookup` wait for the kinds of the methods.
    enum LaneType { kLookup, kCommands, kQueries, kLocalQueries, kLaneCount };
    struct Lane {
        CallBatcher* owner = nullptr;
        LaneType type = kLookup;
        std::deque<CallPtr> queued;
        // The calls of the outstanding request, or none if the lane is idle.
        std::deque<CallPtr> sent;
        // If not 0, `sent` holds the last calls of the confirmed write at this index, whose results
        // are being fetched. `received_count` results have arrived so far.
        uint64_t confirmed_index = 0;
        uint32_t received_count = 0;
        // Whether a replica has reported that it has run the calls of that write.
        bool has_run = false;
        // The reason why the last request failed, or an empty string if it succeeded.
        std::string last_failure;

        bool can_send() const { return sent.empty() && !queued.empty(); }
    };

    Lane& select_lane(const PendingCall& call);
    // Moves the calls for the next request to `lane.sent`, and fails those that have expired.
    void take_batch(Lane& lane, lib::Time now);
    void encode_batch(const Lane& lane);
    void submit(Lane& lane, assent_read_level_t level, uint32_t timeout_ms);

    static void on_reply(assent_handle_t, const assent_reply_t* reply, void* lane);
    void handle_results(Lane& lane, const assent_reply_t& reply);
    void handle_methods(Lane& lane);
    void handle_failure(Lane& lane, const assent_reply_t& reply);
    void fetch_remaining_results(Lane& lane);
    // Sends the batch again after the pause of a switch, in which its commands have not run.
    void await_resumption(Lane& lane);
    static void on_resumption(assent_handle_t, const assent_reply_t* reply, void* lane);
    // Returns the calls in `lane.sent` to the front of the queue.
    void requeue_batch(Lane& lane);
    void fail_batch(Lane& lane, assent_call_status_t status, const std::string& message,
                    int daemon_code = 0, assent_cause_t cause = {});
    void fail_call(CallPtr call, assent_call_status_t status, const std::string& message,
                   int daemon_code = 0, assent_cause_t cause = {});

    const Options options_;
    std::mutex& mutex_;
    const std::function<void(CallPtr)> on_finished_;
    std::array<Lane, kLaneCount> lanes_;
    std::map<std::string, pb::MachineMethod, std::less<>> methods_;
    bool has_joined_ = false;
    // The index of the client's last confirmed write, and the cluster in which it is valid.
    uint64_t own_index_ = 0;
    assent_cluster_id_t own_cluster_{};
    // A request takes no further calls beyond this size. The limit shrinks if the daemon's
    // max_write_bytes turns out to be lower.
    size_t max_batch_bytes_ = 256 << 10;

    // These buffers are members so that their memory is reused.
    pb::MachineWrite write_;
    pb::MachineQuery query_;
    pb::MachineReply reply_;
    std::string encoded_request_;
};

}  // namespace assent::machine
