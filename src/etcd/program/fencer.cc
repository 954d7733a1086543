#include "etcd/program/fencer.h"

#include "common/base/clock.h"
#include "common/base/log.h"
#include "etcd/program/host_checks.h"

namespace assent::etcd {
namespace {

constexpr int64_t kProbePauseUs = 500'000;
constexpr int64_t kRecheckIntervalUs = 100'000;
constexpr int64_t kHistoryIntervalUs = 50'000;
constexpr int64_t kHistoryTimeoutUs = 10'000'000;
constexpr int64_t kAgentTimeoutUs = 60'000'000;
constexpr int64_t kFailurePauseUs = 5'000'000;

}  // namespace

Fencer::Fencer(Loop& loop, AttachedReplica& replica, const LeaderKeys& leaders, FenceConfig config,
               int64_t delay_us, int64_t timeout_us)
    : loop_(loop), replica_(replica), leaders_(leaders), config_(std::move(config)),
      // Use no delay with Pacemaker, because it decides when to fence, and a fencing operation that
      // completed during the delay would go unnoticed.
      delay_us_(config_.agent.empty() ? 0 : delay_us), timeout_us_(timeout_us), worker_(loop) {
    wait_for_first_answer(false);
}

template <typename Job, typename Done> void Fencer::run_blocking(Job job, Done done) {
    const auto result = std::make_shared<std::optional<decltype(job())>>();
    worker_.submit([result, job = std::move(job)] { result->emplace(job()); },
                   [result, done = std::move(done)] { done(**result); });
}

// Starts monitoring only after the node has responded once. Otherwise, a misconfigured address or a
// slow boot would cause a healthy host to be fenced.
void Fencer::wait_for_first_answer(bool has_warned) {
    probe([this, has_warned](bool is_silent) {
        if (!is_silent) {
            ASSENT_INFO("node {} answers, and will be fenced if it falls silent with a leader key",
                        config_.node);
            return watch();
        }
        if (!has_warned)
            ASSENT_WARNING(
                "node {} does not answer at {} or any other configured address; it cannot be "
                "fenced until it has answered once",
                config_.node, config_.endpoints[0].to_string());
        loop_.timer_once(kProbePauseUs, [this] { wait_for_first_answer(true); });
    });
}

void Fencer::watch() {
    if (!is_responsible()) return watch_after(kRecheckIntervalUs);
    if (!silent_since_us_) silent_since_us_ = raw_now_us();
    probe([this](bool is_silent) {
        if (!is_silent) return watch_after(kProbePauseUs);
        if (raw_now_us() - *silent_since_us_ < delay_us_) return watch();
        confirm_mastership();
    });
}

void Fencer::watch_after(int64_t delay_us) {
    silent_since_us_.reset();
    loop_.timer_once(delay_us, [this] { watch(); });
}

void Fencer::confirm_mastership() {
    replica_.write_no_op(timeout_us_, [this](const Status& status) {
        if (!status.is_ok()) {
            ASSENT_INFO("not fencing node {}, because this node may not be the master: {}",
                        config_.node, status.message);
            return watch();
        }
        get_daemon_view(replica_, [this](const std::optional<DaemonView>& view) {
            if (!view || view->master != replica_.state().node || !is_responsible()) return watch();
            // Do not fence a node that is still an in-sync voter, because it is running and only
            // the probes are being dropped.
            if (view->in_sync.contains(config_.node) && view->online_nodes.contains(config_.node))
                return watch();
            start_fencing();
        });
    });
}

void Fencer::start_fencing() {
    leases_ = leaders_.find_leases_on_node(config_.node);
    ASSENT_WARNING("node {} holds a leader key and does not answer: {}", config_.node,
                   config_.agent.empty() ? "waiting for Pacemaker to fence it"
                                         : fmt::format("calling {}", config_.agent));
    if (!config_.agent.empty()) return run_agent();
    // Some versions of Pacemaker report only whole seconds.
    const int64_t start_us = wall_now_us() / 1'000'000 * 1'000'000;
    read_history([this, start_us](const History& known) { wait_for_pacemaker(start_us, known); });
}

void Fencer::run_agent() {
    run_blocking(
        [this] {
            std::string input;
            // Redact the parameters from error messages, because agents echo unrecognized input
            // lines, such as a password parameter with a misspelled name.
            std::vector<std::string> secrets;
            for (const auto& [name, value] : config_.parameters) {
                secrets.push_back(fmt::format("{}={}", name, value));
                input.append(secrets.back()).append("\n");
            }
            return run_program({config_.agent}, input, secrets, kAgentTimeoutUs, interrupt_);
        },
        [this](const Result<std::string>& output) {
            if (!output) return report_failure(output.error());
            finish_fencing();
        });
}

// Polls Pacemaker's history until the node has been fenced. An event must be no older than
// `start_us`, because nodes merge their histories when they reconnect. It must also be absent from
// `known`, because the clock may have been changed.
void Fencer::wait_for_pacemaker(int64_t start_us, const History& known) {
    if (!is_responsible()) return watch_after(0);
    read_history([this, start_us, known](const History& history) {
        for (const int64_t time_us : history) {
            if (time_us >= start_us && !known.contains(time_us)) return finish_fencing();
        }
        probe([this, start_us, known](bool is_silent) {
            if (!is_silent) return watch_after(0);
            loop_.timer_once(kHistoryIntervalUs,
                             [this, start_us, known] { wait_for_pacemaker(start_us, known); });
        });
    });
}

void Fencer::finish_fencing() {
    ASSENT_WARNING("node {} was fenced", config_.node);
    expire_remaining_leases(raw_now_us() + kAgentTimeoutUs);
}

// Retries revoking the fenced node's leases until the deadline, even if another node has become the
// master, so that a failed write does not cause the node to be fenced again.
void Fencer::expire_remaining_leases(int64_t deadline_us) {
    std::erase_if(leases_, [&current = replica_.store().leases()](const pb::Lease& lease) {
        const auto it = current.find(lease.id());
        return it == current.end() || it->second.lease.renewal_index() != lease.renewal_index();
    });
    if (leases_.empty() || raw_now_us() >= deadline_us) return watch_after(0);
    expire_leases(replica_, leases_, fmt::format("node {} was fenced", config_.node), timeout_us_,
                  [this, deadline_us] {
                      loop_.timer_once(kRecheckIntervalUs, [this, deadline_us] {
                          expire_remaining_leases(deadline_us);
                      });
                  });
}

void Fencer::report_failure(const std::string& reason) {
    ASSENT_ERROR("node {} is not known to be off, so its leases will expire normally: {}",
                 config_.node, reason);
    watch_after(kFailurePauseUs);
}

bool Fencer::is_responsible() const {
    const Replica::State& state = replica_.state();
    return state.is_master && state.node != 0 && state.node != config_.node &&
           leaders_.count_on_node(config_.node) > 0;
}

// Probes the node on the worker thread, because a busy event loop could handle the timeout before a
// response that has already arrived.
void Fencer::probe(std::function<void(bool)> done) {
    run_blocking([this] { return is_host_silent(config_.endpoints, interrupt_); }, std::move(done));
}

void Fencer::read_history(std::function<void(const History&)> done) {
    run_blocking(
        [this]() -> Result<History> {
            const Result<std::string> xml =
                run_program({"stonith_admin", "--history", config_.pacemaker, "--output-as", "xml"},
                            "", {}, kHistoryTimeoutUs, interrupt_);
            if (!xml) return Error{xml.error()};
            return parse_fencing_history(*xml, config_.pacemaker);
        },
        [this, done = std::move(done)](const Result<History>& history) {
            if (!history) return report_failure(history.error());
            done(*history);
        });
}

}  // namespace assent::etcd
