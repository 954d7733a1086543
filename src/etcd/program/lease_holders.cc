#include "etcd/program/lease_holders.h"

#include <fnmatch.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/status/status.h"
#include "etcd/program/host_checks.h"

namespace assent::etcd {
namespace {

constexpr size_t kLeasesPerRound = 64;
constexpr int64_t kPreferenceIntervalUs = 250'000;
constexpr int64_t kMembershipIntervalUs = 500'000;

std::optional<DaemonView> parse_daemon_view(const std::string& text) {
    const std::optional<status::Status> status = status::parse_status(text);
    if (!status || !status->node) return std::nullopt;
    return DaemonView{status->master,
                      {status->in_sync.begin(), status->in_sync.end()},
                      {status->view.online_nodes.begin(), status->view.online_nodes.end()}};
}

struct ExpiryJob {
    std::vector<pb::Lease> leases;
    std::string reason;
    int64_t timeout_us = 0;
    std::function<void()> done;
    std::function<void(const pb::Lease&)> on_confirmed;
    size_t started_count = 0;
    size_t finished_count = 0;
};

void start_expiry_round(AttachedReplica& replica, const std::shared_ptr<ExpiryJob>& job) {
    const size_t first = job->started_count;
    const size_t end = std::min(first + kLeasesPerRound, job->leases.size());
    if (first == end) return job->done();
    job->started_count = end;
    for (size_t i = first; i < end; ++i) {
        replica.expire_lease(job->leases[i], job->timeout_us, [&replica, job, i](const Status& s) {
            const int64_t id = job->leases[i].id();
            if (s.is_ok()) {
                ASSENT_INFO("revoked lease {}, unless it had been renewed: {}", id, job->reason);
                if (job->on_confirmed) job->on_confirmed(job->leases[i]);
            } else {
                ASSENT_DEBUG("cannot revoke lease {}: {}", id, s.message);
            }
            if (++job->finished_count == job->started_count) start_expiry_round(replica, job);
        });
    }
}

}  // namespace

void get_daemon_view(AttachedReplica& replica,
                     std::function<void(const std::optional<DaemonView>&)> done) {
    replica.get_daemon_status([done = std::move(done)](Result<std::string> status) {
        done(status ? parse_daemon_view(*status) : std::nullopt);
    });
}

void expire_leases(AttachedReplica& replica, std::vector<pb::Lease> leases, std::string reason,
                   int64_t timeout_us, std::function<void()> done,
                   std::function<void(const pb::Lease&)> on_confirmed) {
    start_expiry_round(replica, std::make_shared<ExpiryJob>(
                                    ExpiryJob{std::move(leases), std::move(reason), timeout_us,
                                              std::move(done), std::move(on_confirmed)}));
}

LeaderKeys::LeaderKeys(Loop& loop, AttachedReplica& replica, std::vector<std::string> patterns)
    : loop_(loop), replica_(replica), patterns_(std::move(patterns)) {
    update_keys();
    replica_.add_change_hook([this] { update_keys(); });
    update_preference();
}

const pb::Lease* LeaderKeys::find_lease(const std::string& key, uint32_t node) const {
    const Store& store = replica_.store();
    const RecordPtr record = store.find(key);
    const auto found = store.leases().find(record ? record->lease : 0);
    if (node == 0 || found == store.leases().end()) return nullptr;
    return found->second.lease.holder().node() == node ? &found->second.lease : nullptr;
}

uint32_t LeaderKeys::count_on_node(uint32_t node) const {
    return uint32_t(std::ranges::count_if(keys_, [&](const std::string& key) {
        return find_lease(key, node) != nullptr;
    }));
}

std::vector<pb::Lease> LeaderKeys::find_leases_on_node(uint32_t node) const {
    std::vector<pb::Lease> leases;
    std::set<int64_t> ids;
    for (const std::string& key : keys_) {
        const pb::Lease* lease = find_lease(key, node);
        if (lease && ids.insert(lease->id()).second) leases.push_back(*lease);
    }
    return leases;
}

bool LeaderKeys::matches(const std::string& key) const {
    return key.find('\0') == key.npos &&
           std::ranges::any_of(patterns_, [&key](const std::string& pattern) {
               return ::fnmatch(pattern.c_str(), key.c_str(), FNM_NOESCAPE) == 0;
           });
}

void LeaderKeys::update_keys() {
    const Store& store = replica_.store();
    if (revision_ == 0 || generation_ != replica_.state().generation ||
        store.compact_revision() > revision_) {
        keys_.clear();
        for (const auto& [id, state] : store.leases()) {
            for (const std::string& key : state.keys) {
                if (matches(key)) keys_.insert(key);
            }
        }
    } else if (store.revision() > revision_) {
        for (auto event = store.find_event(revision_ + 1); event != store.events().end(); ++event) {
            const Record& record = *event->record;
            if (record.is_deletion() || record.lease == 0) {
                keys_.erase(record.key);
            } else if (matches(record.key)) {
                keys_.insert(record.key);
            }
        }
    }
    revision_ = store.revision();
    generation_ = replica_.state().generation;
}

void LeaderKeys::update_preference() {
    if (const uint32_t weight = count_on_node(replica_.state().node); weight != weight_) {
        ASSENT_INFO("leader keys held on this host: {}", weight);
        replica_.prefer_master(weight_ = weight);
    }
    loop_.timer_once(kPreferenceIntervalUs, [this] { update_preference(); });
}

AbandonedLeases::AbandonedLeases(Loop& loop, AttachedReplica& replica, const LeaderKeys& leaders,
                                 int64_t timeout_us)
    : loop_(loop), replica_(replica), leaders_(leaders), timeout_us_(timeout_us), worker_(loop) {}

void AbandonedLeases::note_holder(uid_t uid) {
    if (seen_users_.contains(uid) || !users_being_checked_.insert(uid).second) return;
    const auto is_seen = std::make_shared<bool>();
    worker_.submit([uid, is_seen] { *is_seen = has_process(uid) == true; },
                   [this, uid, is_seen] {
                       users_being_checked_.erase(uid);
                       if (*is_seen) seen_users_.insert(uid);
                   });
}

void AbandonedLeases::expire(const std::string& reason, std::function<void()> done) {
    // The leases are read before the processes, so that a later renewal protects a lease.
    const auto leases = std::make_shared<std::vector<pb::Lease>>(
        leaders_.find_leases_on_node(replica_.state().node));
    std::erase_if(revoked_, [&current = replica_.store().leases()](const auto& entry) {
        return !current.contains(entry.first);
    });
    std::erase_if(*leases, [this](const pb::Lease& lease) {
        const auto it = revoked_.find(lease.id());
        return it != revoked_.end() && it->second == lease.renewal_index();
    });
    worker_.submit(
        [leases, users = seen_users_]() mutable {
            std::erase_if(users, [](uid_t uid) { return has_process(uid) != false; });
            std::erase_if(*leases, [&users](const pb::Lease& lease) {
                return !users.contains(lease.holder().uid());
            });
        },
        [this, leases, reason, done = std::move(done)] {
            expire_leases(replica_, std::move(*leases),
                          reason + ", and the holder's Unix user has no process left", timeout_us_,
                          done, [this](const pb::Lease& lease) {
                              revoked_[lease.id()] = lease.renewal_index();
                          });
        });
}

void AbandonedLeases::watch_membership() {
    loop_.timer_once(kMembershipIntervalUs, [this] {
        if (seen_users_.empty()) return watch_membership();
        get_daemon_view(replica_, [this](const std::optional<DaemonView>& view) {
            if (!view || view->online_nodes.contains(replica_.state().node))
                return watch_membership();
            expire("this host has left corosync", [this] { watch_membership(); });
        });
    });
}

}  // namespace assent::etcd
