#include "attached_app.h"
#include "tests/support/application_runs.h"

#include <utility>

#include "common/codec/kv_requests.h"

namespace assent::sim {

pb::Attach AttachedApp::attach() const {
    pb::Attach attach;
    attach.set_applied(app_.applied().value);
    attach.set_durable(std::min(app_.applied(), app_.durable_applied()).value);
    if (app_.applied()) {
        attach.set_cluster_high(cluster_.high);
        attach.set_cluster_low(cluster_.low);
    }
    attach.set_digests(true);
    attach.set_keeps_prepares(true);
    attach.set_snapshots(true);
    return attach;
}

void AttachedApp::on_attached(const ClusterId& cluster) {
    on_detached();
    if (cluster) cluster_ = cluster;
}

void AttachedApp::on_detached() {
    ++incarnation_;
    working_ = false;
    inbox_.clear();
    held_.clear();
    deferred_.clear();
    prepares_.clear();
    snapshots_.abort_transfers();
}

void AttachedApp::crash() {
    on_detached();
    app_.crash();
}

void AttachedApp::set_storage_stuck(bool is_stuck) {
    is_stuck_ = is_stuck;
    inbox_.prepend_range(std::exchange(held_, {}));
    schedule_work();
}

void AttachedApp::receive(const std::string& message) {
    inbox_.push_back(message);
    schedule_work();
}

void AttachedApp::schedule_work() {
    if (working_ || hooks_.is_hung() || (inbox_.empty() && deferred_.empty())) return;
    working_ = true;
    schedule_.after(random_.pick(latency_), [this, incarnation = incarnation_] {
        if (incarnation != incarnation_) return;
        working_ = false;
        if (hooks_.is_hung()) return;
        for (const auto& prepare : std::exchange(deferred_, {})) handle(prepare);
        for (uint64_t n = inbox_.empty() ? 0 : 1 + random_.below(inbox_.size());
             n > 0 && incarnation == incarnation_; --n) {
            pb::ToApplication message;
            message.ParseFromString(inbox_.front());
            const bool must_wait = is_stuck_ && !message.has_prepare() && !message.has_withdraw() &&
                                   !message.has_ping();
            if (must_wait) held_.push_back(inbox_.front());
            inbox_.pop_front();
            if (!must_wait && hooks_.begin_message(message)) handle(message);
        }
        if (incarnation == incarnation_) schedule_work();
    });
}

void AttachedApp::handle(const pb::ToApplication& message) {
    pb::FromApplication response;
    switch (message.what_case()) {
        case pb::ToApplication::kJoined:
            cluster_ = {message.joined().cluster_high(), message.joined().cluster_low()};
            return;
        case pb::ToApplication::kPrepare:
            prepares_[message.prepare().index()] = message.prepare();
            return handle(message.prepare());
        case pb::ToApplication::kConfirm: return handle(message.confirm());
        case pb::ToApplication::kQuery: return handle(message.query());
        case pb::ToApplication::kWithdraw:
            prepares_.erase(prepares_.lower_bound(message.withdraw().from()), prepares_.end());
            std::erase_if(deferred_,
                          [&](const auto& p) { return p.index() >= message.withdraw().from(); });
            return;
        case pb::ToApplication::kPing: response.mutable_pong()->set_id(message.ping().id()); break;
        case pb::ToApplication::kDigest:
            if (differs_) return;
            response.mutable_digest()->set_index(message.digest().index());
            response.mutable_digest()->set_value(app_.digest());
            break;
        default: return snapshots_.handle_message(message);
    }
    hooks_.send(std::move(response));
}

void AttachedApp::handle_snapshot_step(const SnapshotStep& step) {
    if (auto done = run_snapshot_step(step, app_))
        snapshots_.handle_completed_step(std::move(*done));
}

bool AttachedApp::violates_rules(const std::string& data) {
    uint64_t sum = data.size();
    for (char c : data) sum = sum * 31 + uint8_t(c);
    return sum % 5 == 0;
}

void AttachedApp::handle(const pb::ToApplication::Prepare& prepare) {
    std::string rejection;
    if (!prepare.promised()) {
        if (behaviour_.late_permille && random_.below(1000) < behaviour_.late_permille) {
            deferred_.push_back(prepare);
            return;
        }
        if (rejecting_) {
            rejection = "not now";
        } else if (behaviour_.has_rules && violates_rules(prepare.writes(0).data())) {
            rejection = "against the rules";
        } else if (behaviour_.random_reject_permille &&
                   random_.below(1000) < behaviour_.random_reject_permille) {
            rejection = "random reject";
        }
    }
    pb::FromApplication response;
    if (rejection.empty()) {
        hooks_.on_accept({Epoch(prepare.epoch()), Index(prepare.index())});
        response.mutable_accept()->set_index(prepare.index());
        response.mutable_accept()->set_prepare_token(prepare.prepare_token());
    } else {
        response.mutable_reject()->set_index(prepare.index());
        response.mutable_reject()->set_prepare_token(prepare.prepare_token());
        response.mutable_reject()->set_reason(rejection);
    }
    hooks_.send(std::move(response));
}

// The skipped indexes are cancelled writes or other kinds of entry, so they only advance the
// applied index.
void AttachedApp::handle(const pb::ToApplication::Confirm& confirm) {
    std::vector<EntryPtr> entries;
    for (Index i = next(app_.applied()); i.value < confirm.index(); i = next(i))
        entries.push_back(make_placeholder_entry(i));
    auto write = std::make_shared<Entry>();
    write->index = Index(confirm.index());
    write->epoch = Epoch(confirm.epoch());
    const pb::ToApplication::Write& contents =
        confirm.prepared_count() ? prepares_.at(confirm.index()).writes(0) : confirm.writes(0);
    write->data = contents.data();
    hooks_.on_stamp(write->index, contents);
    prepares_.erase(prepares_.begin(), prepares_.upper_bound(confirm.index()));
    entries.push_back(write);
    std::vector<AppliedResult> results;
    for (uint32_t step : confirm.skipped_steps()) app_.record_skip({write->index, step});
    app_.apply(entries, results);
    hooks_.on_accept(write->position());
    pb::FromApplication response;
    response.mutable_applied()->set_index(confirm.index());
    response.mutable_applied()->set_durable(app_.durable_applied().value);
    if (kv::decode_write(write->data)->key == kDifferingKey)
        results = {{write->index, differs_ ? kWrongResult : ""}};
    if (!results.empty()) test::add_result(response).set_data(results.back().result);
    hooks_.send(std::move(response));
}

void AttachedApp::handle(const pb::ToApplication::Query& query) {
    pb::FromApplication response;
    response.mutable_answer()->set_id(query.id());
    response.mutable_answer()->set_data(*app_.query(query.data(), app_.applied()));
    if (differs_ && query.data() == kv::encode_get(kDifferingKey))
        response.mutable_answer()->set_data(kWrongResult);
    hooks_.send(std::move(response));
}

}  // namespace assent::sim
