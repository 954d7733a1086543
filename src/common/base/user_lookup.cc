#include "common/base/user_lookup.h"

#include <atomic>
#include <utility>

#include "common/base/detached_thread.h"
#include "common/base/users.h"

namespace assent {

struct UserLookup::Round {
    Results results;
    std::atomic<bool> is_done = false;

    void run() {
        try {
            for (auto& [name, id] : results) id = look_up_id(name);
        } catch (const std::bad_alloc&) {
            // The next round repeats the lookups.
        }
        is_done = true;
    }
};

UnixIds UserLookup::resolve(const std::set<std::string>& names) {
    UnixIds ids;
    Results previous = std::exchange(results_, {});
    for (const std::string& name : names) {
        std::optional<id_t> id = find_local_id(name);
        if (!id && !previous.contains(name)) pending_names_.insert(name);
        if (!id) id = results_[name] = previous[name];
        if (id) ids[name] = *id;
    }
    std::erase_if(pending_names_, [this](const auto& name) { return !results_.contains(name); });
    if (has_pending_names()) start_round();
    return ids;
}

void UserLookup::start_round() {
    if (round_ || results_.empty()) return;
    round_ = std::make_shared<Round>();
    round_->results = results_;
    if (!run_detached([round = round_] { round->run(); })) round_->is_done = true;
    poll_round();
}

void UserLookup::poll_round() {
    constexpr int64_t kPollIntervalUs = 10'000, kRoundIntervalUs = 30'000'000;
    loop_.cancel(timer_);
    timer_ = loop_.timer_once(kPollIntervalUs, [this] {
        if (!round_->is_done) return poll_round();
        const std::shared_ptr<Round> round = std::exchange(round_, nullptr);
        for (const auto& [name, id] : round->results) {
            pending_names_.erase(name);
            if (id && results_.contains(name)) results_[name] = id;
        }
        timer_ =
            loop_.timer_once(has_pending_names() ? 0 : kRoundIntervalUs, [this] { start_round(); });
        on_result_();
    });
}

}  // namespace assent
