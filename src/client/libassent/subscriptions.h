// The watches of one client. They resume after a reconnection, and report each confirmed write
// or each change of a key exactly once.
#pragma once

#include <deque>
#include <map>
#include <optional>

#include "client/libassent/client_requests.h"
#include "client/libassent/events.h"
#include "client/libassent/watch_position.h"

namespace assent::lib {

struct WatchStart {
    WatchPosition position;
    // Optional. Receives each element of Watched.changes, in index order among the writes.
    std::function<void(const pb::MemberTable&)> on_change{};
    // Optional. Receives each write instead of the watch's callback.
    std::function<void(const pb::WatchedWrite&)> on_write{};
};

// The result of Subscriptions::take_change().
struct TakenChange {
    // Absent if no change is queued.
    std::optional<pb::KeyChange> change{};
    // Set if the watch has ended and all of its changes have been taken.
    std::optional<pb::Reply> end{};
    // The position after everything that has been taken.
    WatchPosition position{};
};

// Returns the error of the C interface for a watch that has ended with `code`.
cs_error_t to_watch_error(pb::Code code);

class Subscriptions {
  public:
    Subscriptions(Reactor& reactor, DaemonSession& session, ClientRequests& requests,
                  Events& events)
        : reactor_(reactor), session_(session), requests_(requests), events_(events) {}

    // Starts a watch and returns its ID, or 0 if the client has too many watches.
    uint64_t add(const WatchStart& start, assent_watch_fn_t fn, void* user);
    // Like add(), but watches the keys with `prefix`, and queues their changes for take_change().
    // `on_ready` is called when the queue is no longer empty, and when the watch ends. It must not
    // call this object. The daemon sends at most one window beyond the changes that were taken.
    uint64_t add_key_watch(std::string prefix, const WatchPosition& start,
                           std::function<void()> on_ready);
    // Removes the next change from the queue. Returns nothing if `watch` is no watch of keys.
    std::optional<TakenChange> take_change(uint64_t watch);
    bool contains(uint64_t watch) const { return table_.contains(watch); }
    bool remove(uint64_t watch);
    bool empty() const { return table_.empty(); }

    void on_up(const pb::HelloReply& hello);
    // Called when the session is lost. If `is_permanent` is true, ends all watches.
    void on_down(bool is_permanent);
    void on_watched(const pb::Watched& watched);
    // Returns false if the reply does not belong to a watch.
    bool on_reply(const pb::Reply& reply, Time now);
    void tick(Time now);
    Time next_tick() const;

  private:
    // A change of a key, or the end of a frame.
    struct QueuedChange {
        std::optional<pb::KeyChange> change;
        WatchPosition position;
        // For the end of a frame, the fields of its WatchAck.
        uint64_t request = 0;
        uint64_t upto = 0;
    };
    struct KeyWatch {
        std::string prefix;
        std::function<void()> on_ready;
        WatchPosition taken_position;
        std::deque<QueuedChange> queue{};
        std::optional<pb::Reply> end{};
    };
    // Its position is the one just after the last event that has been queued.
    struct Watch : WatchStart {
        assent_watch_fn_t fn = nullptr;
        void* user = nullptr;
        std::optional<KeyWatch> keys{};
        // The ID of the watch request in the current session, or 0.
        uint64_t request = 0;
        // True once the watch has been sent to a daemon.
        bool was_requested = false;
        Time retry_at = kNever;
    };
    using Table = std::map<uint64_t, Watch>;

    uint64_t start_watch(Watch watch);
    void send_watch_request(Watch& watch);
    bool should_check_server() const;
    void check_server(Time now);
    Table::iterator find_request(uint64_t request);
    void report_write(uint64_t id, const Watch& watch, const pb::WatchedWrite& write);
    void report_change(uint64_t id, Watch& watch, const pb::MemberTable& change);
    void queue_key_changes(Watch& watch, const pb::Watched& batch);
    void acknowledge(const Watch& watch, uint64_t request, uint64_t upto);
    void report_progress(uint64_t id, const Watch& watch, uint64_t upto);
    void report_end(uint64_t id, Watch& watch, const pb::Reply& reply);

    Reactor& reactor_;
    DaemonSession& session_;
    ClientRequests& requests_;
    Events& events_;
    Table table_;
    // The ID of the cluster to which the watch positions refer.
    std::pair<uint64_t, uint64_t> cluster_;
    uint64_t last_watch_id_ = 0;
    Time next_server_check_{};
    // The number of consecutive checks of the current server that have timed out.
    int timed_out_checks_ = 0;
};

}  // namespace assent::lib
