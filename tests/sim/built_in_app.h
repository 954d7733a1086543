// Replaces the daemon's ApplicationThread with an implementation that runs on virtual time. It has
// the same lifetime as the simulated daemon.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "app.h"
#include "daemon/group/built_in/application_thread.h"
#include "schedule.h"

namespace assent::sim {

class BuiltInApp : public ApplicationThread {
  public:
    struct Hooks {
        std::function<int64_t()> raw_us;
        std::function<bool()> is_hung;
        // Called when completions are available.
        std::function<void()> on_completions;
    };
    BuiltInApp(App& app, Schedule& schedule, Random& random, Span latency, Hooks hooks)
        : app_(app), schedule_(schedule), random_(random), latency_(latency),
          hooks_(std::move(hooks)) {}

    const Application& application() const override { return app_; }
    void apply(std::vector<EntryPtr> entries) override;
    void query(Token token, Index after, std::string request, uint64_t) override;
    void find_result(Token token, Index index) override;
    void request_flush() override {}
    void start_digest() override { add(DigestMark{}, 0); }
    void cancel_request(Token token) override;
    void queue_snapshot_step(SnapshotStep step) override { add(std::move(step), 0); }
    AppCompletions take_completions() override;
    std::vector<AppReply> take_immediate_replies() override {
        return std::exchange(immediate_replies_, {});
    }
    uint64_t backlog_bytes() const override { return backlog_; }
    int64_t oldest_pending_us() const override { return busy_since_us_; }
    bool is_stalled() const override { return false; }

    // Schedules the queued work, for example after the application has stopped hanging.
    void schedule_work();

  private:
    struct PendingRequest {
        Token token;
        // For a query, the index that must be applied first.
        Index after;
        // If not 0, the request asks for the result of the write at this index.
        Index result_of;
        std::string request;
    };
    struct DigestMark {};
    using Item = std::variant<EntryPtr, PendingRequest, SnapshotStep, DigestMark>;

    void add(Item item, uint64_t bytes);
    void step();
    void respond(const PendingRequest& pending);

    App& app_;
    Schedule& schedule_;
    Random& random_;
    const Span latency_;
    const Hooks hooks_;
    const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
    std::deque<Item> items_;
    // Queries that are waiting for their index to be applied.
    std::vector<PendingRequest> held_;
    uint64_t backlog_ = 0;
    int64_t busy_since_us_ = 0;
    bool working_ = false;
    AppCompletions completions_;
    std::vector<AppReply> immediate_replies_;
};

}  // namespace assent::sim
