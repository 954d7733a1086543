#include "daemon/group/attached/socket_session.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <algorithm>

#include "common/codec/member_table.h"
#include "consensus/core/digest.h"
#include "consensus/core/text.h"
#include "daemon/group/driver/result_log.h"
#include "daemon/group/history.h"

namespace assent::attached {

namespace {

constexpr size_t kMaxTrackedWrites = 65'536;
// An application whose Pong is this late receives no further queries. They could otherwise not be
// sent to another master if the application turns out to be hung.
constexpr int64_t kMaxPongDelayForQueriesUs = 50'000;

// A run takes no further write once it would exceed this size, so that the application can start on
// one run while the next is in transit.
constexpr uint64_t kMaxRunBytes = 64 << 10;

}  // namespace

void encode_write(const Entry& entry, pb::ToApplication::Write& write) {
    if (entry.kind == EntryKind::write) write.set_data(entry.data);
    if (!entry.stamp) return;
    write.set_time_us(entry.stamp->time_us);
    write.set_node(entry.stamp->node.value);
    write.set_version(entry.stamp->version);
    write.set_elapsed_us(entry.stamp->elapsed_us);
    write.set_seed(derive_seed(entry));
    write.set_pid(entry.stamp->pid);
    write.set_member(entry.stamp->member);
    if (entry.stamp->principal.empty()) return;
    write.set_principal(entry.stamp->principal);
    write.set_is_privileged(entry.stamp->is_privileged);
}

void copy_contents(const Entry& entry, pb::ToApplication::Confirm& confirm) {
    if (entry.kind == EntryKind::members)
        *confirm.mutable_members() = wire::decode_change(entry.data);
    encode_write(entry, *confirm.add_writes());
}

SocketSession::SocketSession(const pb::Attach& attach, const SessionLimits& limits,
                             ports::Clients& clients, uint64_t id, const Core& core)
    : limits_(limits), clients_(clients), id_(id), core_(core),
      max_pending_(attach.max_pending() ? std::min<size_t>(attach.max_pending(), limits.max_pending)
                                        : limits.max_pending),
      supports_digests_(attach.digests()), supports_snapshots_(attach.snapshots()),
      keeps_prepares_(attach.keeps_prepares()), wants_members_(attach.wants_members()),
      is_state_machine_(attach.is_state_machine()), delivered_index_(attach.applied()),
      reported_applied_(attach.applied()), durable_index_(attach.durable()),
      last_write_index_(attach.applied()) {}

// ---- Messages to the application

void SocketSession::send(pb::ToApplication&& message) {
    finish_run();
    clients_.send(id_, std::move(message));
}

void SocketSession::finish_run() {
    if (run_.last.index) clients_.send(id_, std::exchange(run_, {}).message);
}

bool SocketSession::extend_run(const Entry& entry, bool is_compatible) {
    const bool continues = is_compatible && entry.index == next(run_.last.index) &&
                           entry.epoch == run_.last.epoch &&
                           run_.bytes + accounted_bytes(entry) <= kMaxRunBytes;
    if (!continues) finish_run();
    run_.last = entry.position();
    run_.bytes += accounted_bytes(entry);
    return continues;
}

bool SocketSession::can_deliver() const {
    const bool empty = unapplied_writes_.empty();
    if (is_applying_isolated_write()) return false;
    if (!empty && isolated_writes_.contains(next(delivered_index_))) return false;
    return (empty || (unapplied_writes_.size() < limits_.window_entries &&
                      unapplied_bytes_ < limits_.window_bytes)) &&
           clients_.queued_bytes(id_) < limits_.max_queued_bytes;
}

void SocketSession::deliver(const DecidedEntry& decided, int64_t now_us) {
    send_decided_entry(decided, now_us);
    if (delivered_index_ == scheduled_digest_index_) request_digest(now_us);
}

bool SocketSession::is_applying_isolated_write() const {
    return !unapplied_writes_.empty() && isolated_writes_.contains(unapplied_writes_.back().index);
}

void SocketSession::send_decided_entry(const DecidedEntry& decided, int64_t now_us) {
    const Entry& entry = *decided.entry;
    const std::vector<uint32_t> skipped_steps = find_skipped_steps(core_, entry.index);
    const bool is_omitted = decided.cancel || std::ranges::contains(skipped_steps, 0u);
    const bool is_tracking =
        last_tracked_index_ == delivered_index_ && write_indexes_.size() < kMaxTrackedWrites;
    delivered_index_ = entry.index;
    if (is_tracking) {
        last_tracked_index_ = delivered_index_;
        if (is_interested_in(entry.kind) && !is_omitted) write_indexes_.push_back(delivered_index_);
    }
    bool is_prepared = false;
    if (const auto request = prepares_.find(entry.index); request != prepares_.end()) {
        is_prepared = request->second.epoch == entry.epoch;
        if (request->second.result == PrepareResult::none) --unanswered_prepare_count_;
        prepares_.erase(request);
    }
    if (!is_interested_in(entry.kind)) return;
    if (is_omitted) {
        pb::ToApplication message;
        message.mutable_cancel()->set_index(entry.index.value);
        message.mutable_cancel()->set_reason(decided.cancel ? decided.cancel->data
                                                            : "an operator has skipped this write");
        if (!has_pending_work()) busy_since_us_ = 0;
        return send(std::move(message));
    }
    last_write_index_ = entry.index;
    unapplied_writes_.push_back({entry.index, entry.epoch, accounted_bytes(entry)});
    unapplied_bytes_ += accounted_bytes(entry);
    mark_busy(now_us);
    queue_confirm(entry, skipped_steps, is_prepared && keeps_prepares_);
}

// A run lies within one history, because a history starts with an entry that is not a write.
void SocketSession::queue_confirm(const Entry& entry, const std::vector<uint32_t>& skipped_steps,
                                  bool is_kept) {
    const bool is_alone = entry.kind != EntryKind::write || !skipped_steps.empty();
    const pb::ToApplication::Confirm& open = run_.message.confirm();
    const bool is_compatible =
        run_.message.has_confirm() && !is_alone && (!is_kept || open.writes().empty()) &&
        entry.fencing_number - open.fencing_number() == entry.index.value - open.index();
    const bool is_first = !extend_run(entry, is_compatible);
    pb::ToApplication::Confirm& confirm = *run_.message.mutable_confirm();
    if (is_first) {
        confirm.set_index(entry.index.value);
        confirm.set_epoch(entry.epoch.value);
        confirm.set_fencing_number(entry.fencing_number);
        for (uint32_t step : skipped_steps) confirm.add_skipped_steps(step);
        if (const ClusterId history = find_history_id(core_, entry.index);
            history != std::exchange(sent_history_, history)) {
            confirm.set_history_high(history.high);
            confirm.set_history_low(history.low);
        }
    }
    if (is_kept) {
        confirm.set_prepared_count(confirm.prepared_count() + 1);
    } else {
        copy_contents(entry, confirm);
    }
    if (is_alone) finish_run();
}

void SocketSession::schedule_digest(Index index, int64_t now_us) {
    if (!supports_digests_ || index < delivered_index_) return;
    scheduled_digest_index_ = index;
    if (delivered_index_ == index) request_digest(now_us);
}

// The application may ignore a digest request, so it does not count as pending work.
void SocketSession::request_digest(int64_t now_us) {
    scheduled_digest_index_ = Index();
    // An idle group is compared at the same index again.
    std::erase_if(digest_requests_,
                  [this](const DigestRequest& old) { return old.index == delivered_index_; });
    if (digest_requests_.size() >= limits_.max_digest_requests) digest_requests_.pop_front();
    digest_requests_.push_back({delivered_index_, now_us});
    last_digest_index_ = std::max(last_digest_index_, delivered_index_);
    pb::ToApplication message;
    message.mutable_digest()->set_index(delivered_index_.value);
    send(std::move(message));
}

bool SocketSession::can_prepare(Index index, bool is_isolated) const {
    const size_t pending = prepares_.size() - prepares_.count(index) + unapplied_writes_.size();
    if (is_isolated && (unanswered_prepare_count_ || !unapplied_writes_.empty())) return false;
    if (is_applying_isolated_write()) return false;
    return pending < max_pending_ && unapplied_bytes_ < limits_.window_bytes &&
           clients_.queued_bytes(id_) < limits_.max_queued_bytes;
}

void SocketSession::send_prepare(const EntryPtr& entry, bool is_promised, int64_t now_us) {
    const auto before = prepares_.find(entry->index);
    if (before != prepares_.end()) {
        if (before->second.result == PrepareResult::accepted)
            replies_.accepted.push_back(entry->index);
        if (before->second.result != PrepareResult::rejected) return;
    }
    const uint64_t request_id = ++last_prepare_id_;
    prepares_[entry->index] = {request_id, entry->epoch};
    ++unanswered_prepare_count_;
    mark_busy(now_us);
    const bool is_first = !extend_run(*entry, run_.message.has_prepare() &&
                                                  run_.message.prepare().promised() == is_promised);
    pb::ToApplication::Prepare& prepare = *run_.message.mutable_prepare();
    if (is_first) {
        prepare.set_index(entry->index.value);
        prepare.set_prepare_token(request_id);
        prepare.set_epoch(entry->epoch.value);
        prepare.set_promised(is_promised);
    }
    encode_write(*entry, *prepare.add_writes());
}

void SocketSession::withdraw(Index from) {
    const auto first = prepares_.lower_bound(from);
    std::erase_if(replies_.accepted, [from](Index i) { return i >= from; });
    std::erase_if(replies_.rejected, [from](const Rejection& r) { return r.index >= from; });
    if (first == prepares_.end()) return;
    for (auto it = first; it != prepares_.end(); ++it)
        unanswered_prepare_count_ -= it->second.result == PrepareResult::none;
    prepares_.erase(first, prepares_.end());
    if (!has_pending_work()) busy_since_us_ = 0;
    pb::ToApplication message;
    message.mutable_withdraw()->set_from(from.value);
    send(std::move(message));
}

bool SocketSession::can_query(int64_t now_us) const {
    if (ping_sent_us_ && now_us - ping_sent_us_ >= kMaxPongDelayForQueriesUs) return false;
    if (is_applying_isolated_write()) return false;
    return queries_.size() < limits_.max_queries &&
           clients_.queued_bytes(id_) < limits_.max_queued_bytes;
}

uint64_t SocketSession::query(Token token, const std::string& request, int64_t now_us,
                              const pb::Caller& caller) {
    queries_.emplace(++last_query_id_, token);
    mark_busy(now_us);
    pb::ToApplication message;
    message.mutable_query()->set_id(last_query_id_);
    message.mutable_query()->set_data(request);
    if (!caller.principal().empty()) *message.mutable_query()->mutable_caller() = caller;
    send(std::move(message));
    return last_query_id_;
}

// The query keeps its slot in the window until the application has responded.
void SocketSession::forget(Token token) {
    for (auto& [id, query_token] : queries_) {
        if (query_token == token) query_token = Token();
    }
}

void SocketSession::ping(int64_t now_us, int64_t lease_clock_run_us) {
    if (ping_sent_us_) return;
    ping_sent_us_ = now_us;
    pb::ToApplication message;
    message.mutable_ping()->set_id(++last_ping_id_);
    message.mutable_ping()->set_lease_clock_run_us(uint64_t(lease_clock_run_us));
    send(std::move(message));
}

void SocketSession::send_validity(const std::string& invalid_reason) {
    if (sent_invalid_reason_ == invalid_reason) return;
    sent_invalid_reason_ = invalid_reason;
    pb::ToApplication message;
    message.mutable_validity()->set_valid(invalid_reason.empty());
    message.mutable_validity()->set_reason(invalid_reason);
    send(std::move(message));
}

// ---- Messages from the application

Result<void> SocketSession::handle_message(const pb::FromApplication& message, int64_t now_us) {
    Result<void> result;
    switch (message.what_case()) {
        case pb::FromApplication::kAccept: result = handle_message(message.accept()); break;
        case pb::FromApplication::kReject: result = handle_message(message.reject()); break;
        case pb::FromApplication::kApplied: result = handle_message(message.applied()); break;
        case pb::FromApplication::kAnswer: result = handle_message(message.answer()); break;
        case pb::FromApplication::kParkedQuery: result = park_query(message.parked_query()); break;
        case pb::FromApplication::kDigest: result = handle_message(message.digest(), now_us); break;
        case pb::FromApplication::kPong:
            if (message.pong().id() > last_ping_id_)
                return Error{"the application responded to a Ping that was not sent"};
            if (message.pong().id() == last_ping_id_) ping_sent_us_ = 0;
            return {};
        default:
            return Error{"the application sent a message type that this daemon does not support"};
    }
    if (result) record_progress(now_us);
    return result;
}

// Sets `found` to the matching prepare request, or returns the protocol violation. If the request
// has been withdrawn or decided in the meantime, `found` is null, which is not an error.
Result<void> SocketSession::find_prepare(uint64_t index, uint64_t request_id,
                                         PrepareRequest*& found) {
    found = nullptr;
    if (request_id == 0 || request_id > last_prepare_id_)
        return Error{
            fmt::format("the application responded to prepare request {}, which was never sent",
                        request_id)};
    const auto it = prepares_.find(Index(index));
    if (it != prepares_.end() && it->second.request_id == request_id) {
        found = &it->second;
        return {};
    }
    // The search is skipped for old requests, because a slow application responds late to all of
    // its requests.
    const bool has_other_index =
        !prepares_.empty() && request_id >= prepares_.begin()->second.request_id &&
        std::any_of(prepares_.begin(), prepares_.end(),
                    [request_id](const auto& a) { return a.second.request_id == request_id; });
    if (has_other_index)
        return Error{
            fmt::format("the application responded to prepare request {} with the wrong index {}",
                        request_id, index)};
    ++ignored_response_count_;
    return {};
}

Result<void> SocketSession::handle_message(const pb::FromApplication::Accept& accept) {
    if (accept.preceding() > std::min<uint64_t>(kMaxPrecedingAccepts, accept.index()))
        return Error{
            fmt::format("the application accepted too many writes ({}) before index {} at once",
                        accept.preceding(), accept.index())};
    Result<void> result;
    for (uint64_t count = accept.preceding() + 1; count > 0 && result; --count)
        result =
            record_acceptance(accept.index() - (count - 1), accept.prepare_token() - (count - 1));
    return result;
}

Result<void> SocketSession::record_acceptance(uint64_t index, uint64_t request_id) {
    PrepareRequest* request = nullptr;
    Result<void> result = find_prepare(index, request_id, request);
    if (!request) return result;
    if (request->result == PrepareResult::accepted) {
        ++ignored_response_count_;
        return {};
    }
    if (request->result == PrepareResult::none) --unanswered_prepare_count_;
    request->result = PrepareResult::accepted;
    std::erase_if(replies_.rejected, [&](const Rejection& r) { return r.index.value == index; });
    replies_.accepted.push_back(Index(index));
    return {};
}

Result<void> SocketSession::handle_message(const pb::FromApplication::Reject& reject) {
    PrepareRequest* request = nullptr;
    Result<void> result = find_prepare(reject.index(), reject.prepare_token(), request);
    if (!request) return result;
    // A rejection never overrides an earlier result. In particular, an acceptance cannot be
    // revoked.
    if (request->result != PrepareResult::none) {
        ++ignored_response_count_;
        return {};
    }
    --unanswered_prepare_count_;
    request->result = PrepareResult::rejected;
    std::string reason = reject.reason().substr(0, kMaxReasonBytes);
    if (reason.empty()) reason = "the application did not give a reason";
    replies_.rejected.push_back({Index(reject.index()), std::move(reason)});
    return {};
}

Result<void> SocketSession::handle_message(const pb::FromApplication::Applied& message) {
    const Index upto(message.index());
    if (upto > delivered_index_)
        return Error{fmt::format(
            "the application reported index {} as applied, but that entry was not delivered",
            upto)};
    if (message.durable() > message.index())
        return Error{"the application's durable index is above its applied index"};
    if (std::ranges::any_of(message.results(),
                            [upto](const auto& result) { return result.index() > upto.value; }))
        return Error{"the application sent the result of a write above its applied index"};
    if (upto < reported_applied_) {
        ++ignored_response_count_;
        return {};
    }
    reported_applied_ = upto;
    durable_index_ = std::max(durable_index_, Index(message.durable()));
    for (const pb::FromApplication::Applied::Result& result : message.results()) {
        const Index index(result.index());
        if (mark_applied(index))
            replies_.results.push_back({index, result.is_lost() ? std::string() : result.data(),
                                        result.is_lost(), compute_checksum(result),
                                        result.is_refusal()});
    }
    mark_applied(upto);
    return {};
}

// The reply of a state machine contains messages, which may legitimately differ between replicas.
std::optional<uint64_t> SocketSession::compute_checksum(
    const pb::FromApplication::Applied::Result& result) const {
    constexpr uint64_t kRefusalChecksum = 1;
    if (result.is_refusal()) return kRefusalChecksum;
    if (result.has_checksum()) return result.checksum();
    if (result.is_lost() || is_state_machine_) return {};
    const std::string& data = result.data();
    return data.empty() ? ResultLog::kEmptyResult : XXH3_64bits(data.data(), data.size());
}

bool SocketSession::mark_applied(Index upto) {
    bool is_new = false;
    while (!unapplied_writes_.empty() && unapplied_writes_.front().index <= upto) {
        is_new = unapplied_writes_.front().index == upto;
        unapplied_bytes_ -= unapplied_writes_.front().bytes;
        last_applied_write_ = unapplied_writes_.front().index;
        unapplied_writes_.pop_front();
    }
    return is_new;
}

Result<void> SocketSession::park_query(uint64_t id) {
    if (parked_queries_.size() >= limits_.max_parked_queries)
        return Error{"the application has parked too many queries"};
    if (auto query = queries_.extract(id)) {
        replies_.parked_queries.push_back(query.mapped());
        parked_queries_.insert(std::move(query));
    }
    return {};
}

Result<void> SocketSession::handle_message(const pb::FromApplication::QueryAnswer& message) {
    if (message.id() == 0 || message.id() > last_query_id_)
        return Error{"the application responded to a query that was not sent"};
    auto query = queries_.extract(message.id());
    if (!query) query = parked_queries_.extract(message.id());
    if (!query) {
        ++ignored_response_count_;
        return {};
    }
    const Token token = query.mapped();
    if (!token) return {};
    if (message.code() == pb::DONE) {
        replies_.responses.push_back({token, message.data(), applied()});
    } else {
        replies_.responses.push_back(
            {token,
             Error{message.reason().empty() ? "the application cannot answer this query"
                                            : message.reason()},
             applied()});
    }
    return {};
}

Result<void> SocketSession::handle_message(const pb::FromApplication::Digest& message,
                                           int64_t now_us) {
    const Index index(message.index());
    const auto request = std::ranges::find(digest_requests_, index, &DigestRequest::index);
    if (request != digest_requests_.end()) {
        replies_.digests.push_back({index, message.value(), now_us - request->sent_us});
        digest_requests_.erase(request);
    } else if (index > last_digest_index_) {
        return Error{
            fmt::format("the application sent a digest for index {}, which was not requested",
                        index)};
    } else {
        ++ignored_response_count_;
    }
    return {};
}

Replies SocketSession::take_replies() { return std::exchange(replies_, {}); }

void SocketSession::begin_save() {
    write_indexes_.clear();
    for (const DeliveredWrite& write : unapplied_writes_) write_indexes_.push_back(write.index);
    last_tracked_index_ = delivered_index_;
    first_tracked_index_ = last_applied_write_;
}

Index SocketSession::last_equivalent_index(Index saved_index) const {
    if (saved_index < first_tracked_index_) return saved_index;
    const auto next_write =
        std::upper_bound(write_indexes_.begin(), write_indexes_.end(), saved_index);
    return next_write != write_indexes_.end() ? prior(*next_write)
                                              : std::max(saved_index, last_tracked_index_);
}

// Request IDs are not reset, so that a late response to an old prepare request cannot match a new
// one.
void SocketSession::restart(Index index) {
    delivered_index_ = reported_applied_ = durable_index_ = last_write_index_ = index;
    last_applied_write_ = index;
    unapplied_writes_.clear();
    unapplied_bytes_ = 0;
    prepares_.clear();
    unanswered_prepare_count_ = 0;
    digest_requests_.clear();
    if (!has_pending_work()) busy_since_us_ = 0;
}

// ---- Progress

bool SocketSession::has_pending_work() const {
    return unanswered_prepare_count_ || !unapplied_writes_.empty() || !queries_.empty();
}

void SocketSession::mark_busy(int64_t now_us) {
    if (!busy_since_us_) busy_since_us_ = now_us;
}

void SocketSession::record_progress(int64_t now_us) {
    busy_since_us_ = has_pending_work() ? now_us : 0;
}

std::optional<SocketSession::CurrentWrite> SocketSession::current_write() const {
    CurrentWrite current;
    for (auto it = prepares_.rbegin(); it != prepares_.rend(); ++it) {
        if (it->second.result != PrepareResult::none) continue;
        if (!current.highest_prepare_index) current.highest_prepare_index = it->first;
        current.entry = {it->second.epoch, it->first};
    }
    if (!unapplied_writes_.empty()) {
        current.unapplied = {unapplied_writes_.front().index, unapplied_writes_.back().index};
        current.entry = unapplied_writes_.front().entry();
    }
    if (!current.entry.index) return std::nullopt;
    return current;
}

}  // namespace assent::attached
