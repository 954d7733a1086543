// The state that begins and ends with one session of an attached application.
#pragma once

#include <set>

#include "common/base/log.h"
#include "daemon/group/attached/socket_session.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/history.h"

namespace assent::attached {

// Decides how an empty store with Attach.prefers_snapshots obtains the writes that it has missed.
class InitialSource {
  public:
    explicit InitialSource(bool wants_snapshot = false)
        : source_(wants_snapshot ? Source::undecided : Source::ledger) {}

    bool is_snapshot() const { return source_ == Source::snapshot; }
    void note_prepare(Index index, const Core& core) {
        if (!first_live_write_ && index > core.highest_known_confirmed()) first_live_write_ = index;
    }
    // Decides at the first write whether an empty store replays the ledger. A replay is the last
    // resort, because a newer program could give the old writes another meaning.
    bool admit_write(Index index, const Core& core, int64_t now_us) {
        if (source_ != Source::undecided) return true;
        if (!first_live_write_ || index < first_live_write_) {
            if (!peer_deadline_us_) peer_deadline_us_ = now_us + kPeerWaitUs;
            if (core.has_healthy_peer_application()) {
                source_ = Source::snapshot;
                peer_deadline_us_ = now_us + kPeerWaitUs;
                return false;
            }
            // The reports of the peers may not have arrived yet, especially without a master.
            if (now_us < peer_deadline_us_ - (core.master() ? kPeerWaitUs * 5 / 6 : 0))
                return false;
        }
        source_ = Source::ledger;
        return true;
    }
    void tick(const std::string& group, const Core& core, bool is_loading, int64_t now_us) {
        if (!is_snapshot()) return;
        if (core.has_healthy_peer_application() || is_loading)
            peer_deadline_us_ = now_us + kPeerWaitUs;
        if (now_us < peer_deadline_us_) return;
        source_ = Source::ledger;
        ASSENT_NOTICE(
            "group {}: no node can send a snapshot, so the empty store replays the ledger", group);
    }

  private:
    static constexpr int64_t kPeerWaitUs = 3'000'000;
    enum class Source { ledger, undecided, snapshot } source_;
    // The first write that the session was offered before the group had confirmed it.
    Index first_live_write_;
    int64_t peer_deadline_us_ = 0;
};

// Estimates the time that an application needs per write while it has a backlog of writes.
class WriteCostMeter {
  public:
    // Takes a sample. `current` is the write that the application is applying, or 0.
    void sample(Index current, Index last_delivered, int64_t now_us) {
        constexpr int64_t kNegligibleUs = 100;
        const Index delivered_before = std::exchange(last_delivered_, last_delivered);
        if (current && start_ && current <= delivered_before) {
            const int64_t elapsed_us = now_us - start_us_;
            if (current <= start_) return void(cost_us_ = std::max(cost_us_, elapsed_us));
            cost_us_ = elapsed_us / int64_t(current.value - start_.value);
        } else {
            cost_us_ = cost_us_ > kNegligibleUs ? cost_us_ / 2 : 0;
        }
        start_ = current;
        start_us_ = now_us;
    }
    // Returns 0 if the application keeps up.
    int64_t cost_us() const { return cost_us_; }

  private:
    Index last_delivered_;
    // The write and the time at which the current measurement began.
    Index start_;
    int64_t start_us_ = 0;
    int64_t cost_us_ = 0;
};

// Decides when the master's application counts as slow although it makes progress. That is the case
// if it keeps a backlog while another voter is much faster, because a handover then helps.
class LoneSlowness {
  public:
    void sample(bool is_slower_than_others, int64_t now_us) {
        constexpr int64_t kPatienceUs = 4'000'000, kReportUs = 1'000'000, kRepeatUs = 60'000'000;
        if (!is_slower_than_others) due_us_ = std::max(due_us_, now_us + kPatienceUs);
        if (now_us < due_us_) return;
        reported_until_us_ = now_us + kReportUs;
        due_us_ = now_us + kRepeatUs;
    }
    bool is_reported(int64_t now_us) const { return now_us < reported_until_us_; }

  private:
    int64_t due_us_ = 0;
    int64_t reported_until_us_ = 0;
};

struct Attachment {
    Attachment(const AttachingProcess& owner, const pb::Attach& attach, const SessionLimits& limits,
               ports::Clients& clients, const Core& core)
        : process(owner), request(attach), session(attach, limits, clients, owner.session, core),
          sent_history(find_current_history_id(core)) {}

    // The page is untrusted, and may name a write that a previous session delivered.
    std::optional<ports::ApplicationStep> read_current_step() const {
        if (!progress_page) return std::nullopt;
        ports::ApplicationStep step = progress_page->read();
        const Index index = step.position.index;
        if (index <= session.applied() || index > session.last_write()) return std::nullopt;
        return step;
    }
    // Returns the ID of the running query, 0 if there is none, or nothing if that is unknown.
    std::optional<uint64_t> read_current_query() const {
        const bool is_known = progress_page && request.tracks_queries();
        return is_known ? std::optional(progress_page->read().query) : std::nullopt;
    }
    // A Ping waits behind the application's backlog, so each new step counts as a sign of life. An
    // application renames a long step to show progress.
    void track_step_progress(int64_t now_us) {
        const std::optional<ports::ApplicationStep> step = read_current_step();
        write_cost.sample(step ? step->position.index : Index(), session.last_write(), now_us);
        if (!progress_page || !session.ping_sent_us()) return;
        const ports::ApplicationStep previous =
            std::exchange(last_seen_step, progress_page->read());
        if (previous.position != last_seen_step.position || previous.name != last_seen_step.name ||
            previous.query != last_seen_step.query)
            step_progress_us = now_us;
    }
    // The limits keep the status small, because the nodes exchange it.
    void store_report(const pb::ApplicationReport& received) {
        constexpr int kMaxMethods = 256;
        constexpr size_t kMaxNameBytes = 64;
        constexpr int kMaxFaults = 32;
        constexpr size_t kMaxMessageBytes = 1'024;
        const auto sanitize = [](std::string& text, size_t max_bytes) {
            text = text.substr(0, max_bytes);
            std::ranges::replace_if(
                text, [](char byte) { return byte < ' ' || byte > '~'; }, '?');
        };
        const auto stored = std::make_shared<pb::ApplicationReport>(received);
        while (stored->methods_size() > kMaxMethods) stored->mutable_methods()->RemoveLast();
        while (stored->faults_size() > kMaxFaults) stored->mutable_faults()->RemoveLast();
        for (auto& method : *stored->mutable_methods())
            sanitize(*method.mutable_name(), kMaxNameBytes);
        for (auto& fault : *stored->mutable_faults())
            sanitize(*fault.mutable_message(), kMaxMessageBytes);
        report = stored;
    }
    void send_history_if_changed(const Core& core) {
        const ClusterId history = find_current_history_id(core);
        if (std::exchange(sent_history, history) == history) return;
        pb::ToApplication message;
        pb::ToApplication::Joined& joined = *message.mutable_joined();
        joined.set_cluster_high(core.cluster().high);
        joined.set_cluster_low(core.cluster().low);
        joined.set_history_high(history.high);
        joined.set_history_low(history.low);
        session.send(std::move(message));
    }

    const AttachingProcess process;
    const pb::Attach request;
    SocketSession session;
    std::unique_ptr<ports::ProgressPage> progress_page;
    // Whether the AttachReply has been queued, and whether the core has been notified.
    bool is_active = false, is_announced = false;
    ClusterId sent_history;
    // The role and epoch that were last sent.
    std::optional<std::pair<bool, Epoch>> sent_role;
    // The last decided index when the session began or the role changed. The application must have
    // applied it before it is notified that it is master.
    Index role_barrier;
    std::shared_ptr<const pb::ApplicationReport> report;
    InitialSource initial_source;
    // The store has data that the group lacks (see Attach.has_existing_data).
    bool awaits_import = request.has_existing_data() && !request.applied();
    // A confirmed write was withheld for that reason, so the store can no longer be imported.
    bool has_missed_import = false;
    struct Prepares {
        SequenceMap<Index, EntryPtr> unsent;
        // The results that the driver produces on the application's behalf: it accepts entries that
        // were already delivered, and rejects entries that repeatedly crashed the application.
        std::vector<Index> accepted;
        std::vector<Rejection> rejected;
        // Whether the pending requests were withdrawn to make way for a snapshot load.
        bool are_withdrawn = false;
    } prepares;
    // The entries up to this index were accepted before the session began.
    Index last_promised;
    // A state machine has reported this write as applied, although it could not run it.
    Index failed_write;
    bool has_loaded_snapshot = false;
    // The step that was named when a Ping was last seen pending, and the time of its last change.
    ports::ApplicationStep last_seen_step;
    int64_t step_progress_us = 0;
    WriteCostMeter write_cost;
    LoneSlowness lone_slowness;
};

// Limits the log messages about the sessions of one group.
class AttachLog {
  public:
    // Returns the syslog level of a message, which is demoted during a restart loop.
    int level(int normal_level) const { return is_in_restart_loop_ ? LOG_DEBUG : normal_level; }
    // Detects an application that keeps restarting, so that its messages do not flood the log.
    void record_attach(const std::string& group, int64_t now_us) {
        logged_refusals_.clear();
        attach_times_us_.push_back(now_us);
        while (attach_times_us_.size() > kMaxAttachesInWindow + 1 ||
               now_us - attach_times_us_.front() > kRestartWindowUs)
            attach_times_us_.pop_front();
        const bool is_looping = attach_times_us_.size() > kMaxAttachesInWindow;
        if (is_looping && !is_in_restart_loop_)
            ASSENT_WARNING(
                "group {}: the application was started more than {} times within a minute; check "
                "its "
                "log for the cause. Further restarts will not be logged until the application is "
                "stable",
                group, kMaxAttachesInWindow);
        is_in_restart_loop_ = is_looping;
    }
    // Logs each reason only once, because any user who can open the socket can retry indefinitely.
    void log_refusal(const std::string& group, const AttachingProcess& process,
                     const std::string& reason) {
        constexpr size_t kMaxLoggedRefusals = 16;
        if (logged_refusals_.size() >= kMaxLoggedRefusals ||
            !logged_refusals_.insert(reason).second)
            return;
        ASSENT_NOTICE("group {}: {} cannot attach: {} (logged once)", group, process.name, reason);
    }
    void tick(int64_t now_us) {
        if (is_in_restart_loop_ && now_us - attach_times_us_.back() > kRestartWindowUs)
            is_in_restart_loop_ = false;
    }

  private:
    static constexpr int64_t kRestartWindowUs = 60'000'000;
    static constexpr size_t kMaxAttachesInWindow = 10;
    std::set<std::string> logged_refusals_;
    std::deque<int64_t> attach_times_us_;
    bool is_in_restart_loop_ = false;
};

}  // namespace assent::attached
