// A simulated attached application, which talks to the daemon as described in
// doc/reference/application-protocol.md. It outlives the daemon and attaches again after a restart.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <string>

#include "app.h"
#include "daemon/group/built_in/built_in_snapshots.h"
#include "proto/client.pb.h"
#include "schedule.h"

namespace assent::sim {

class AttachedApp {
  public:
    struct Hooks {
        std::function<bool()> is_hung;
        std::function<void(pb::FromApplication&&)> send;
        // Called when the application accepts the write at this position.
        std::function<void(Position)> on_accept;
        // Called with the stamp of each confirmed write.
        std::function<void(Index, const pb::ToApplication::Write&)> on_stamp;
        // Called before each message. Returns false if the application has crashed instead.
        std::function<bool(const pb::ToApplication&)> begin_message;
    };
    AttachedApp(App& app, Schedule& schedule, Random& random, Span latency, AppBehaviour behaviour,
                Hooks hooks)
        : app_(app), schedule_(schedule), random_(random), latency_(latency), behaviour_(behaviour),
          hooks_(std::move(hooks)),
          snapshots_([this](const SnapshotStep& step) { handle_snapshot_step(step); },
                     [this](const pb::FromApplication& message) {
                         hooks_.send(pb::FromApplication(message));
                     }) {}

    // Returns the Attach message that describes the application's store.
    pb::Attach attach() const;
    // Report the start and the end of a session.
    void on_attached(const ClusterId& cluster);
    void on_detached();
    // Queues a message from the daemon. Messages are handled later, in order.
    void receive(const std::string& message);
    // Schedules the queued work, for example after the application has stopped hanging.
    void schedule_work();

    // Makes the application reject all writes, or stop doing so.
    void set_rejecting(bool on) { rejecting_ = on; }
    // While the storage is stuck, the application responds only to Prepare and Ping.
    void set_storage_stuck(bool is_stuck);
    // While the store differs, the application returns kWrongResult for the writes and queries of
    // kDifferingKey, and has no digests.
    void set_store_differing(bool differs) { differs_ = differs; }
    static constexpr const char *kDifferingKey = "differing", *kWrongResult = "wrong";
    // Simulates a crash, which discards all pending requests and all state that is not durable.
    void crash();
    void forget_cluster() { cluster_ = {}; }

    // Returns whether an application with AppBehaviour::has_rules rejects this write.
    static bool violates_rules(const std::string& data);

  private:
    void handle(const pb::ToApplication& message);
    void handle(const pb::ToApplication::Prepare& prepare);
    void handle(const pb::ToApplication::Confirm& confirm);
    void handle(const pb::ToApplication::Query& query);
    void handle_snapshot_step(const SnapshotStep& step);

    App& app_;
    Schedule& schedule_;
    Random& random_;
    const Span latency_;
    const AppBehaviour behaviour_;
    const Hooks hooks_;
    BuiltInSnapshots snapshots_;
    ClusterId cluster_;
    std::deque<std::string> inbox_;
    std::deque<pb::ToApplication::Prepare> deferred_;
    // The latest Prepare for each undecided index, for Confirm.prepared.
    std::map<uint64_t, pb::ToApplication::Prepare> prepares_;
    // Increases with each session and crash, which invalidates the work that was scheduled earlier.
    uint64_t incarnation_ = 0;
    bool working_ = false;
    bool rejecting_ = false;
    bool is_stuck_ = false, differs_ = false;
    // The messages that wait for the stuck storage.
    std::deque<std::string> held_;
};

}  // namespace assent::sim
