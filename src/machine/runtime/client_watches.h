// The client's side of watches. Each watch has at most one outstanding read, which the replica
// answers when the result has changed (see parked_watches.h). The next read starts only after the
// program has taken the previous result, so a slow program skips results instead of queueing them.
//
// The class is not thread-safe. The mutex that is passed to the constructor must be held during
// every call, and must not be held while the handle is dispatched.
#pragma once

#include <deque>
#include <map>
#include <mutex>
#include <optional>

#include "client/libassent/reactor.h"
#include "machine/runtime/output.h"

namespace assent::machine {

class ClientWatches {
  public:
    // A few of the handle's requests remain for calls.
    static constexpr size_t kMaxWatches = 4'000;

    struct Change {
        uint64_t watch = 0;
        pb::MachineResult result;
        uint64_t index = 0;
        // A combination of the values of assent_result_flag.
        uint32_t flags = 0;
        // The daemon's code and cause for a read that failed, or 0.
        int daemon_code = 0;
        assent_cause_t daemon_cause = ASSENT_CAUSE_NONE;
        assent_result_fn_t callback = nullptr;
        void* user = nullptr;
    };

    // The handle must be finalized before this object is destroyed.
    ClientWatches(assent_handle_t handle, uint64_t client, std::mutex& mutex)
        : handle_(handle), client_(client), mutex_(mutex) {}

    // Adds a watch and returns its ID. A watch with a callback starts at once. Throws FatalError
    // with CS_ERR_TRY_AGAIN if there are too many.
    uint64_t add(const pb::MachineCall& call, assent_result_fn_t callback, void* user);
    void remove(uint64_t id);
    // Starts the next read of a watch, unless one is outstanding or a result is waiting. Returns
    // whether a result is waiting.
    bool request_change(uint64_t id);
    // Implements assent_client_watch_request().
    void request_callback(uint64_t id, assent_result_fn_t callback, void* user);

    // Makes each current and later watch report once that the membership has ended for `reason`.
    // An empty reason ends that.
    void set_expulsion(const std::string& reason);

    // Returns whether the watch exists, and has not delivered its final result.
    bool is_active(uint64_t id) const;
    bool has_change(uint64_t id) const;
    // Returns the result that is waiting, if there is one.
    std::optional<Change> take_change(uint64_t id);
    // Returns why the watch's last read has failed temporarily, or an empty string.
    std::string describe_outage(uint64_t id) const;

    bool has_callback(uint64_t id) const { return is_active(id) && watches_.at(id).callback; }
    bool has_callbacks() const { return callback_count_ > 0; }
    // The watches whose callbacks are due. The caller removes them from this queue.
    std::deque<uint64_t>& due_callbacks() { return due_callbacks_; }

  private:
    struct Watch {
        ClientWatches* owner = nullptr;
        uint64_t id = 0;
        pb::MachineQuery query;
        assent_result_fn_t callback = nullptr;
        void* user = nullptr;
        // The history of the last result, if there was one.
        std::optional<uint64_t> history{};
        std::optional<Change> change{};
        std::string outage{};
        // The callback receives only one result.
        bool is_callback_temporary = false;
        bool is_expulsion_due = false;
        // An outage has been reported, and no result has arrived since.
        bool is_contact_lost = false;
        bool is_reading = false;
        // The watch has delivered its final result, or the program has removed it. A removed watch
        // exists until its read has ended.
        bool has_ended = false;
        bool is_removed = false;
    };

    void start_read(Watch& watch);
    static void on_reply(assent_handle_t, const assent_reply_t* reply, void* watch);
    void handle_result(Watch& watch, const assent_reply_t& reply);
    void report_lost_contact(Watch& watch, const assent_reply_t& reply);
    void store_change(Watch& watch, Change change);
    void fail(Watch& watch, const std::string& message, int code,
              assent_cause_t cause = ASSENT_CAUSE_OTHER_ERROR);
    void end(Watch& watch);

    const assent_handle_t handle_;
    const uint64_t client_;
    std::mutex& mutex_;
    std::map<uint64_t, Watch> watches_;
    uint64_t last_id_ = 0;
    // The number of watches that have a callback and have not ended.
    size_t callback_count_ = 0;
    std::deque<uint64_t> due_callbacks_;
    std::string expulsion_;
};

}  // namespace assent::machine
