#include "client/libassent/application_role.h"

#include <algorithm>

#include "client/libassent/member_views.h"

namespace assent::lib {

namespace {

using std::chrono::milliseconds;

constexpr size_t kMaxResultBytes = 1u << 20;
constexpr size_t kMaxReasonBytes = 1'024;
// Reading from the session is paused while the queued events hold more than this many bytes.
constexpr size_t kMaxUndeliveredBytes = 32u << 20;
// Snapshot chunks are queued only while the session's output is smaller than this.
constexpr size_t kMaxQueuedChunkBytes = 1u << 20;
// An Applied message takes no further result once it would exceed this size.
constexpr size_t kMaxAppliedBytes = 16u << 10;
constexpr size_t kMaxPendingDigests = 64;
constexpr milliseconds kBusyPause{200};

// Truncates `text` to kMaxReasonBytes at a UTF-8 character boundary.
std::string truncate_reason(const char* text) {
    std::string s = text ? text : "";
    if (s.size() <= kMaxReasonBytes) return s;
    size_t end = kMaxReasonBytes;
    while (end > 0 && (uint8_t(s[end]) & 0xc0) == 0x80) --end;
    s.resize(end);
    return s;
}

const void* data_or_null(const std::string& s) { return s.empty() ? nullptr : s.data(); }

// Returns the view of a write that callbacks receive.
assent_entry_t view_entry(const pb::ToApplication::Write& write, uint64_t index, uint64_t epoch) {
    assent_entry_t entry{};
    entry.size = sizeof entry;
    entry.index = index;
    entry.epoch = epoch;
    entry.data = data_or_null(write.data());
    entry.length = write.data().size();
    entry.time_us = write.time_us();
    entry.seed = write.seed();
    entry.node = write.node();
    entry.version = write.version();
    entry.elapsed_us = write.elapsed_us();
    entry.caller = {write.principal().c_str(), write.is_privileged()};
    entry.pid = write.pid();
    entry.member = write.member();
    return entry;
}

// Returns the number of bytes that the event of a write counts towards kMaxUndeliveredBytes.
size_t measure_write(const pb::ToApplication::Write& write) {
    return sizeof write + write.data().size();
}

}  // namespace

ApplicationRole::ApplicationRole(const assent_model_v1_data_t& model, Reactor& reactor,
                                 Events& events, const std::string& address,
                                 const std::string& program, const std::string& spool)
    : model_(model), events_(events),
      session_(reactor, address, "", program,
               {[this](const pb::HelloReply&) { on_up(); },
                [this](pb::ServerFrame&& frame, size_t bytes) {
                    on_frame(std::move(frame), bytes);
                },
                [this](bool was_up, pb::Code code, const std::string& reason) {
                    on_down(was_up, code, reason);
                }}),
      snapshots_(spool, [this](pb::FromApplication&& from) { send(std::move(from)); }) {}

// ---- Attaching

cs_error_t ApplicationRole::attach(const std::string& group, uint64_t applied,
                                   const assent_cluster_id_t& cluster, Time now) {
    if (stage_ != Stage::none && stage_ != Stage::refused) return CS_ERR_EXIST;
    stage_ = Stage::waiting;
    reported_state_ = ASSENT_DETACHED;
    reported_reason_.clear();
    is_state_valid_ = false;
    invalid_reason_.clear();
    group_ = group;
    cluster_ = cluster;
    applied_index_ = durable_index_ = delivered_index_ = applied;
    unusable_from_ = 0;
    cancelled_indexes_.clear();
    snapshots_.forget_transfers();
    session_.start(now);
    return CS_OK;
}

cs_error_t ApplicationRole::detach(bool graceful) {
    if (stage_ == Stage::none) return CS_ERR_NOT_EXIST;
    if (session_.up()) {
        if (graceful) {
            pb::FromApplication from;
            from.mutable_detach();
            send(std::move(from));
        }
        send_run_response();
        session_.flush();
    }
    session_.stop();
    prepared_indexes_.clear();
    is_master_ = false;
    reset_session_state();
    stage_ = Stage::none;
    reported_state_ = ASSENT_DETACHED;
    ++attachment_generation_;
    return CS_OK;
}

void ApplicationRole::on_up() {
    pb::ClientFrame frame;
    pb::Attach& attach = *frame.mutable_attach();
    attach.set_group(group_);
    attach.set_cluster_high(cluster_.high);
    attach.set_cluster_low(cluster_.low);
    attach.set_applied(applied_index_);
    attach.set_durable(durable_index_);
    attach.set_delivered(delivered_index_);
    attach.set_max_pending(model_.max_pending);
    attach.set_snapshots(model_.snapshot_save && model_.snapshot_load);
    attach.set_tests_snapshots(model_.snapshot_test != nullptr);
    attach.set_keeps_prepares(true);
    attach.set_digests(model_.digest != nullptr);
    attach.set_version(model_.version);
    attach.set_checkpoints(model_.checkpoint_requested != nullptr);
    attach.set_progress_page(true);
    attach.set_tracks_queries(model_.flags & ASSENT_TRACK_QUERIES);
    attach.set_prefers_snapshots(model_.flags & ASSENT_PREFER_SNAPSHOTS);
    attach.set_is_state_machine(model_.flags & ASSENT_STATE_MACHINE);
    attach.set_replies_at_confirmation(model_.flags & ASSENT_REPLY_AT_CONFIRMATION);
    attach.set_wants_all_stamps(model_.flags & ASSENT_STAMP_ALL_WRITES);
    attach.set_longest_lease_ms(longest_lease_ms_);
    attach.set_wants_members(on_members_ != nullptr);
    attach.set_has_existing_data((model_.flags & ASSENT_EXISTING_DATA) && !delivered_index_);
    attach.set_unusable_from(unusable_from_);
    session_.expect_descriptors();
    session_.push(frame);
    stage_ = Stage::attach_sent;
    last_received_index_ = applied_index_;
}

void ApplicationRole::on_attach(const pb::AttachReply& reply) {
    if (stage_ != Stage::attach_sent)
        return session_.fail(pb::OTHER_ERROR,
                             "protocol error: the daemon replied twice to the Attach request");
    if (reply.invalidates_state()) report_validity(false, reply.reason());
    if (reply.code() == pb::BUSY) return session_.fail(pb::BUSY, reply.reason(), kBusyPause);
    if (reply.code() != pb::DONE) return handle_refusal(reply.code(), reply.reason());
    stage_ = Stage::attached;
    max_preceding_accepts_ = reply.max_preceding_accepts();
    // The descriptor is missing if this process has reached its limit for open files.
    const std::vector<Fd> pages = session_.take_descriptors();
    if (reply.progress_page() && pages.size() == 1) progress_.open_page(pages.front());
    current_history_ = {reply.history_high(), reply.history_low()};
    if (reply.cluster_high() || reply.cluster_low())
        cluster_ = {reply.cluster_high(), reply.cluster_low()};
    reported_state_ = ASSENT_DETACHED;
    report_attachment(ASSENT_ATTACHED, pb::DONE, "", reply.next());
}

// Discards the requests of a session that has ended, withdraws its prepare requests, and reports
// the loss of the master role.
void ApplicationRole::reset_session_state() {
    progress_.close_page();
    lease_clock_.run_for(0, raw_now_us());
    ++generation_;
    pending_prepares_.clear();
    undecided_writes_.clear();
    run_response_ = nullptr;
    queries_.clear();
    deferred_applied_.clear();
    pending_digests_.clear();
    snapshots_.handle_session_loss();
    if (!prepared_indexes_.empty()) {
        const uint64_t from = prepared_indexes_.begin()->first;
        prepared_indexes_.clear();
        if (model_.withdraw) {
            queue_attachment_event([this, from] {
                model_.withdraw(events_.owner.handle, from, events_.owner.context);
            });
        }
    }
    if (is_master_) {
        is_master_ = false;
        if (model_.role)
            queue_attachment_event(
                [this] { model_.role(events_.owner.handle, 0, 0, events_.owner.context); });
    }
}

void ApplicationRole::on_down(bool, pb::Code code, const std::string& reason) {
    reset_session_state();
    stage_ = Stage::waiting;
    report_attachment(ASSENT_DETACHED, code, reason);
    // Do not attach again while the application is loading a snapshot, because its applied index is
    // about to change. snapshot_loaded() restarts the session.
    if (snapshots_.is_application_loading()) session_.stop();
}

void ApplicationRole::handle_refusal(pb::Code code, const std::string& reason) {
    session_.stop();
    reset_session_state();
    stage_ = Stage::refused;
    report_validity(false, reason);
    report_attachment(ASSENT_REFUSED, code, reason);
}

void ApplicationRole::on_detach(const pb::Detach& detach) {
    if (detach.code() == pb::BUSY)
        session_.fail(pb::BUSY, detach.reason(), kBusyPause);
    else  // An unrequested detach is an error even if its code is DONE.
        handle_refusal(detach.code() == pb::DONE ? pb::OTHER_ERROR : detach.code(),
                       detach.reason());
}

void ApplicationRole::report_attachment(assent_attachment_t state, pb::Code code,
                                        const std::string& reason, uint64_t next) {
    if (state == reported_state_ && state == ASSENT_DETACHED && reason == reported_reason_) return;
    reported_state_ = state;
    reported_reason_ = reason;
    if (!model_.attached) return;
    queue_attachment_event(
        [this, state, code, reason, next, cluster = cluster_, history = current_history_] {
            assent_application_state_t s{};
            s.size = sizeof s;
            s.state = state;
            s.exit_code = code;
            s.reason = reason.c_str();
            s.cluster = cluster;
            s.next = next;
            s.history = history;
            model_.attached(events_.owner.handle, &s, events_.owner.context);
        });
}

void ApplicationRole::report_validity(bool is_valid, const std::string& reason) {
    if (is_valid == is_state_valid_ && reason == invalid_reason_) return;
    is_state_valid_ = is_valid;
    invalid_reason_ = reason;
    if (!model_.validity) return;
    queue_attachment_event([this, is_valid, reason] {
        model_.validity(events_.owner.handle, is_valid, reason.c_str(), events_.owner.context);
    });
}

// ---- Messages from the daemon

void ApplicationRole::queue_attachment_event(std::function<void()> run) {
    events_.push({[this, attachment = attachment_generation_] {
                      return attachment == attachment_generation_;
                  },
                  std::move(run), 0});
}

void ApplicationRole::queue_session_event(std::function<bool()> begin, std::function<void()> run,
                                          size_t bytes) {
    auto begin_if_current = [this, generation = generation_, begin = std::move(begin)] {
        return generation == generation_ && begin();
    };
    events_.push({std::move(begin_if_current), std::move(run), bytes});
}

void ApplicationRole::on_frame(pb::ServerFrame&& frame, size_t bytes) {
    if (frame.has_attach())
        on_attach(frame.attach());
    else if (frame.has_application() && frame.application().has_detach())
        on_detach(frame.application().detach());
    else if (frame.has_application() && stage_ == Stage::attached)
        on_message(std::move(*frame.mutable_application()), bytes);
    else
        session_.fail(
            pb::OTHER_ERROR,
            "protocol error: the daemon sent an unexpected frame in an application session");
}

void ApplicationRole::on_message(pb::ToApplication&& message, size_t bytes) {
    switch (message.what_case()) {
        case pb::ToApplication::kJoined:
            cluster_ = {message.joined().cluster_high(), message.joined().cluster_low()};
            current_history_ = {message.joined().history_high(), message.joined().history_low()};
            return report_attachment(ASSENT_ATTACHED, pb::DONE, "", delivered_index_ + 1);
        case pb::ToApplication::kPrepare: return on_prepare(std::move(*message.mutable_prepare()));
        case pb::ToApplication::kConfirm: return on_confirm(std::move(*message.mutable_confirm()));
        case pb::ToApplication::kCancel: {
            const uint64_t index = message.cancel().index();
            record_received_entry(index);
            return queue_session_event(
                [this, index] {
                    if (!begin_delivery(index)) return false;
                    cancelled_indexes_.add(index);
                    return model_.cancel != nullptr;
                },
                [this, index, reason = message.cancel().reason()] {
                    model_.cancel(events_.owner.handle, index, reason.c_str(),
                                  events_.owner.context);
                },
                bytes);
        }
        case pb::ToApplication::kWithdraw: return on_withdraw(message.withdraw().from());
        case pb::ToApplication::kQuery: return on_query(std::move(*message.mutable_query()), bytes);
        case pb::ToApplication::kRole: return on_role(message.role());
        case pb::ToApplication::kDigest: return on_digest(message.digest().index());
        case pb::ToApplication::kCheckpoint:
            return queue_session_event([this] { return model_.checkpoint_requested != nullptr; },
                                       [this, index = message.checkpoint().index()] {
                                           model_.checkpoint_requested(events_.owner.handle, index,
                                                                       events_.owner.context);
                                       });
        case pb::ToApplication::kPing: return on_ping(message.ping());
        case pb::ToApplication::kValidity:
            return report_validity(message.validity().valid(), message.validity().reason());
        case pb::ToApplication::kSnapshotSave:
        case pb::ToApplication::kSnapshotLoad:
        case pb::ToApplication::kSnapshotChunk:
        case pb::ToApplication::kSnapshotEnd:
        case pb::ToApplication::kSnapshotAck:
        case pb::ToApplication::kSnapshotAbort: return on_snapshot(std::move(message));
        default: return;  // Messages that a later version adds must be safe to ignore.
    }
}

void ApplicationRole::on_prepare(pb::ToApplication::Prepare&& prepare) {
    const auto received = std::make_shared<PreparedRun>();
    received->message = std::move(prepare);
    received->generation = generation_;
    received->first_token = last_token_ + 1;
    last_token_ += uint64_t(received->message.writes_size());
    if (!model_.promised) received->message.set_promised(false);
    const auto begin = [this, run = received.get()] {
        const size_t offset = run->started_count++;
        const uint64_t token = run->first_token + offset;
        return run->generation == generation_ &&
               begin_prepare(token, run->message.index() + offset,
                             run->message.prepare_token() + offset) &&
               (!run->message.promised() || accept(token) == CS_OK);
    };
    const auto call = [this, run = received.get()] { call_prepare(*run); };
    uint64_t index = received->message.index();
    for (const pb::ToApplication::Write& write : received->message.writes()) {
        undecided_writes_[index++] = received;
        events_.push({begin, call, measure_write(write), received});
    }
}

void ApplicationRole::call_prepare(const PreparedRun& run) {
    const size_t offset = run.started_count - 1;
    const uint64_t index = run.message.index() + offset;
    const bool is_promised = run.message.promised();
    assent_entry_t entry = view_entry(run.write_at(index), index, run.message.epoch());
    entry.prepare_token = is_promised ? 0 : run.first_token + offset;
    (is_promised ? model_.promised : model_.prepare)(events_.owner.handle, &entry,
                                                     events_.owner.context);
}

void ApplicationRole::on_confirm(pb::ToApplication::Confirm&& confirm) {
    const auto received = std::make_shared<ConfirmedRun>();
    const uint64_t first = confirm.index();
    received->sources.reserve(std::min<size_t>(confirm.prepared_count(), undecided_writes_.size()));
    for (size_t offset = 0; offset < confirm.prepared_count(); ++offset) {
        const auto found = undecided_writes_.find(first + offset);
        if (found == undecided_writes_.end() || found->second->message.epoch() != confirm.epoch())
            return session_.fail(
                pb::OTHER_ERROR,
                "protocol error: the daemon omitted the data of a write that it had not prepared");
        received->sources.push_back(found->second);
    }
    const size_t count = received->sources.size() + size_t(confirm.writes_size());
    if (!count)
        return session_.fail(pb::OTHER_ERROR, "protocol error: the daemon confirmed an empty run");
    record_received_entry(first + count - 1);
    if (confirm.history_high() || confirm.history_low())
        received_history_ = {confirm.history_high(), confirm.history_low()};
    received->message = std::move(confirm);
    received->generation = generation_;
    received->history = received_history_;
    const auto begin = [this, run = received.get()] {
        return run->generation == generation_ &&
               begin_delivery(run->message.index() + run->started_count++);
    };
    const auto call = [this, run = received.get()] { call_confirm(*run); };
    for (size_t offset = 0; offset < count; ++offset)
        events_.push({begin, call, measure_write(received->write_at(first + offset)), received});
}

void ApplicationRole::call_confirm(const ConfirmedRun& run) {
    const size_t offset = run.started_count - 1;
    const uint64_t index = run.message.index() + offset;
    assent_entry_t entry = view_entry(run.write_at(index), index, run.message.epoch());
    entry.history = run.history;
    entry.fencing_number = run.message.fencing_number() + offset;
    entry.skipped_step_count = size_t(run.message.skipped_steps_size());
    if (entry.skipped_step_count) entry.skipped_steps = run.message.skipped_steps().data();
    progress_.begin_step(index, 0, "");
    if (on_members_ && run.message.has_members()) {
        const MembershipView lists(run.message.members(), index);
        const assent_membership_t membership = lists.get();
        on_members_(events_.owner.handle, &entry, &membership, events_.owner.context);
    } else {
        model_.confirm(events_.owner.handle, &entry, events_.owner.context);
    }
    progress_.finish_write(index);
}

bool ApplicationRole::begin_prepare(uint64_t token, uint64_t index, uint64_t request_id) {
    if (index <= delivered_index_) {
        // An earlier session already delivered the outcome of this entry, but the current master
        // may not know it. Reply on behalf of the application, so that the master does not have to
        // wait.
        pb::FromApplication from;
        if (cancelled_indexes_.contains(index)) {
            from.mutable_reject()->set_index(index);
            from.mutable_reject()->set_prepare_token(request_id);
            from.mutable_reject()->set_reason("it was cancelled");
        } else {
            from.mutable_accept()->set_index(index);
            from.mutable_accept()->set_prepare_token(request_id);
        }
        send(std::move(from));
        return false;
    }
    forget_prepares(index, index);
    pending_prepares_[token] = {index, request_id};
    prepared_indexes_[index] = token;
    return true;
}

// Marks a decided entry as delivered. Returns false if an earlier session already delivered it.
bool ApplicationRole::begin_delivery(uint64_t index) {
    if (index <= delivered_index_) return false;
    delivered_index_ = index;
    if (!(model_.flags & ASSENT_LATE_DIGESTS)) pending_digests_.clear();
    forget_prepares(0, index);
    return true;
}

// Releases the prepared writes up to `index`, and sends the deferred Applied messages up to it.
// They were deferred because the daemon rejects Applied for an entry that it has not sent in the
// current session.
void ApplicationRole::record_received_entry(uint64_t index) {
    last_received_index_ = std::max(last_received_index_, index);
    undecided_writes_.erase(undecided_writes_.begin(), undecided_writes_.upper_bound(index));
    while (!deferred_applied_.empty() &&
           deferred_applied_.front().applied().index() <= last_received_index_) {
        send(std::move(deferred_applied_.front()));
        deferred_applied_.pop_front();
    }
}

void ApplicationRole::forget_prepares(uint64_t from, uint64_t upto) {
    const auto first = prepared_indexes_.lower_bound(from);
    const auto last = prepared_indexes_.upper_bound(upto);
    for (auto it = first; it != last; ++it) {
        const auto pending = pending_prepares_.find(it->second);
        if (pending != pending_prepares_.end()) pending_prepares_.erase(pending);
    }
    prepared_indexes_.erase(first, last);
}

void ApplicationRole::on_withdraw(uint64_t from) {
    undecided_writes_.erase(undecided_writes_.lower_bound(from), undecided_writes_.end());
    queue_session_event(
        [this, from] {
            const bool has_prepared =
                prepared_indexes_.lower_bound(from) != prepared_indexes_.end();
            forget_prepares(from, UINT64_MAX);
            return has_prepared && model_.withdraw;
        },
        [this, from] { model_.withdraw(events_.owner.handle, from, events_.owner.context); });
}

void ApplicationRole::on_query(pb::ToApplication::Query&& query, size_t bytes) {
    const uint64_t token = ++last_token_;
    const auto message = std::make_shared<const pb::ToApplication::Query>(std::move(query));
    queue_session_event(
        [this, token, message] {
            queries_[token] = message;
            return true;
        },
        [this, token, message] {
            model_.query(events_.owner.handle, token, data_or_null(message->data()),
                         message->data().size(), events_.owner.context);
        },
        bytes);
}

void ApplicationRole::on_role(const pb::ToApplication::Role& role) {
    is_master_ = role.master();
    if (!model_.role) return;
    // The callback runs even if the session is lost first. In that case, reset_session_state()
    // queues another callback that reports the loss of the master role.
    queue_attachment_event([this, master = role.master(), epoch = role.epoch()] {
        model_.role(events_.owner.handle, master, epoch, events_.owner.context);
    });
}

void ApplicationRole::on_digest(uint64_t index) {
    if (!model_.digest) return;
    queue_session_event(
        [this, index] {
            // An earlier session delivered later entries, so the state at `index` no longer exists.
            if (index < delivered_index_) return false;
            pending_digests_.insert(index);
            if (pending_digests_.size() > kMaxPendingDigests)
                pending_digests_.erase(pending_digests_.begin());
            return true;
        },
        [this, index] { model_.digest(events_.owner.handle, index, events_.owner.context); });
}

// The Pong is sent from the dispatching thread, which proves that the application is not hung.
void ApplicationRole::on_ping(const pb::ToApplication::Ping& ping) {
    lease_clock_.run_for(int64_t(std::min<uint64_t>(ping.lease_clock_run_us(), INT64_MAX)),
                         raw_now_us());
    queue_session_event(
        [this, id = ping.id()] {
            pb::FromApplication from;
            from.mutable_pong()->set_id(id);
            send(std::move(from));
            return false;
        },
        nullptr);
}

void ApplicationRole::on_snapshot(pb::ToApplication&& message) {
    const uint64_t token = ++last_token_;
    if (message.has_snapshot_save()) {
        auto fd = std::make_shared<int>(-1);
        queue_session_event(
            [this, token, fd, save = message.snapshot_save()] {
                *fd = snapshots_.begin_save(token, save);
                return *fd >= 0;
            },
            [this, token, fd] {
                model_.snapshot_save(events_.owner.handle, token, *fd, events_.owner.context);
            });
    } else if (message.has_snapshot_load()) {
        snapshots_.begin_load(token, message.snapshot_load());
    } else if (message.has_snapshot_chunk()) {
        snapshots_.handle_chunk(message.snapshot_chunk());
    } else if (message.has_snapshot_ack()) {
        snapshots_.handle_ack(message.snapshot_ack());
    } else if (message.has_snapshot_abort()) {
        snapshots_.abort_save(message.snapshot_abort().id());
    } else if (ApplicationSnapshots::Load* load = snapshots_.handle_end(message.snapshot_end())) {
        queue_session_event([this, token = load->token] { return snapshots_.deliver_load(token); },
                            [this, token = load->token, fd = load->file.get(), bytes = load->bytes,
                             index = load->index, cluster = load->cluster,
                             is_trial = load->is_trial] {
                                const auto& owner = events_.owner;
                                if (!is_trial)
                                    model_.snapshot_load(owner.handle, token, fd, bytes, index,
                                                         &cluster, owner.context);
                                else if (model_.snapshot_test)
                                    model_.snapshot_test(owner.handle, token, fd, bytes,
                                                         owner.context);
                            });
    }
}

// ---- Responses from the application

void ApplicationRole::send(pb::FromApplication&& message) {
    pb::ClientFrame frame;
    *frame.mutable_application() = std::move(message);
    send_run_response();
    session_.push(frame);
}

void ApplicationRole::queue_accept(uint64_t index, uint64_t request_id) {
    pb::FromApplication::Accept& queued = *accept_frame_.mutable_application()->mutable_accept();
    const bool can_extend = run_response_ == &accept_frame_ && index == queued.index() + 1 &&
                            request_id == queued.prepare_token() + 1 &&
                            queued.preceding() < max_preceding_accepts_;
    if (!can_extend) send_run_response();
    queued.set_index(index);
    queued.set_prepare_token(request_id);
    queued.set_preceding(can_extend ? queued.preceding() + 1 : 0);
    run_response_ = &accept_frame_;
}

pb::FromApplication::Applied& ApplicationRole::queue_applied(size_t result_bytes) {
    constexpr size_t kOverheadBytes = 32;
    const size_t bytes = result_bytes + kOverheadBytes;
    pb::FromApplication::Applied& queued = *applied_frame_.mutable_application()->mutable_applied();
    if (run_response_ != &applied_frame_ || applied_bytes_ + bytes > kMaxAppliedBytes) {
        send_run_response();
        queued.Clear();
        applied_bytes_ = 0;
    }
    run_response_ = &applied_frame_;
    applied_bytes_ += bytes;
    return queued;
}

void ApplicationRole::send_run_response() {
    if (run_response_) session_.push(*std::exchange(run_response_, nullptr));
}

cs_error_t ApplicationRole::accept(uint64_t token) {
    const auto it = pending_prepares_.find(token);
    if (it == pending_prepares_.end()) return CS_ERR_NOT_EXIST;
    queue_accept(it->second.index, it->second.request_id);
    pending_prepares_.erase(it);
    return CS_OK;
}

cs_error_t ApplicationRole::reject(uint64_t token, const char* reason) {
    const auto it = pending_prepares_.find(token);
    if (it == pending_prepares_.end()) return CS_ERR_NOT_EXIST;
    pb::FromApplication from;
    from.mutable_reject()->set_index(it->second.index);
    from.mutable_reject()->set_prepare_token(it->second.request_id);
    from.mutable_reject()->set_reason(truncate_reason(reason));
    pending_prepares_.erase(it);
    send(std::move(from));
    return CS_OK;
}

cs_error_t ApplicationRole::applied(uint64_t index, uint64_t durable, const void* result,
                                    size_t length, std::optional<uint64_t> checksum,
                                    bool is_refusal) {
    if (stage_ == Stage::none) return CS_ERR_BAD_OPERATION;
    const bool no_result = length > kMaxResultBytes;
    if (index > delivered_index_ || index < applied_index_ || durable > index ||
        durable < durable_index_)
        return CS_ERR_INVALID_PARAM;
    progress_.finish_write(index);
    // An empty result is explicit unless it is NULL, or the call only reports the durable index.
    const bool has_result = length > 0 || (result && index > applied_index_);
    applied_index_ = index;
    durable_index_ = durable;
    cancelled_indexes_.erase_up_to(std::min(applied_index_, last_received_index_));
    if (stage_ == Stage::attached || stage_ == Stage::attach_sent) {
        pb::FromApplication::Applied& message =
            index <= last_received_index_ ? queue_applied(no_result ? 0 : length)
                                          : *deferred_applied_.emplace_back().mutable_applied();
        message.set_index(index);
        message.set_durable(durable);
        if (has_result) {
            pb::FromApplication::Applied::Result& added = *message.add_results();
            added.set_index(index);
            added.set_is_lost(no_result);
            if (!no_result) added.set_data(result, length);
            if (checksum) added.set_checksum(*checksum);
            added.set_is_refusal(is_refusal);
        }
    }
    return no_result && length != ASSENT_NO_RESULT ? CS_ERR_TOO_BIG : CS_OK;
}

cs_error_t ApplicationRole::report_batch(std::span<const assent_write_result_t> results,
                                         uint64_t durable) {
    for (const auto& [index, data, length, is_refusal] : results) {
        const size_t size = is_refusal ? std::min(length, kMaxReasonBytes) : length;
        const cs_error_t error = applied(index, durable, data, size, std::nullopt, is_refusal);
        if (error != CS_OK && error != CS_ERR_TOO_BIG) return error;
    }
    return CS_OK;
}

cs_error_t ApplicationRole::answer(uint64_t query, const char* error, const void* data,
                                   size_t length) {
    const auto it = queries_.find(query);
    if (it == queries_.end()) return CS_ERR_NOT_EXIST;
    const bool too_long = !error && length > kMaxResultBytes;
    // Send an error rather than no response, so that the daemon does not consider the application
    // slow.
    if (too_long) error = "the query response exceeds 1 MiB";
    pb::FromApplication from;
    from.mutable_answer()->set_id(it->second->id());
    if (error) {
        from.mutable_answer()->set_code(pb::BAD_REQUEST);
        from.mutable_answer()->set_reason(truncate_reason(error));
    } else if (length > 0) {
        from.mutable_answer()->set_data(data, length);
    }
    queries_.erase(it);
    send(std::move(from));
    return too_long ? CS_ERR_TOO_BIG : CS_OK;
}

cs_error_t ApplicationRole::get_query_caller(uint64_t query, assent_caller_t& caller) const {
    const auto it = queries_.find(query);
    if (it == queries_.end()) return CS_ERR_NOT_EXIST;
    caller = {it->second->caller().principal().c_str(), it->second->caller().is_privileged()};
    return CS_OK;
}

cs_error_t ApplicationRole::park_query(uint64_t query) {
    const auto it = queries_.find(query);
    if (it == queries_.end()) return CS_ERR_NOT_EXIST;
    pb::FromApplication from;
    from.set_parked_query(it->second->id());
    send(std::move(from));
    return CS_OK;
}

cs_error_t ApplicationRole::begin_query(uint64_t query) {
    const auto it = queries_.find(query);
    if (it == queries_.end()) return CS_ERR_NOT_EXIST;
    progress_.set_query(it->second->id());
    return CS_OK;
}

cs_error_t ApplicationRole::send_report(const assent_report_t& report) {
    if (stage_ != Stage::attached) return CS_OK;
    pb::FromApplication from;
    pb::ApplicationReport& sent = *from.mutable_report();
    sent.set_active_version(report.active_version);
    sent.set_is_upgrade_held(report.is_upgrade_held);
    sent.set_pending_version(report.pending_version);
    constexpr size_t kMaxFaults = 32;
    for (size_t i = 0; i < std::min(report.fault_count, kMaxFaults); ++i) {
        pb::ApplicationReport::Fault& fault = *sent.add_faults();
        fault.set_kind(report.faults[i].kind);
        fault.set_message(truncate_reason(report.faults[i].message));
        fault.set_index(report.faults[i].index);
        fault.set_count(report.faults[i].count);
    }
    constexpr size_t kMaxMethods = 256;
    for (size_t i = 0; i < std::min(report.method_count, kMaxMethods); ++i) {
        const assent_method_counters_t& counters = report.methods[i];
        pb::ApplicationReport::Method& method = *sent.add_methods();
        method.set_name(truncate_reason(counters.name));
        method.set_calls(counters.calls);
        method.set_errors(counters.errors);
        method.set_duration_us(counters.duration_us);
    }
    send(std::move(from));
    return CS_OK;
}

// The index travels in the next Attach request, because a message could be lost with its session.
cs_error_t ApplicationRole::discard_state(uint64_t index) {
    if (!model_.snapshot_save || !model_.snapshot_load) return CS_ERR_NOT_SUPPORTED;
    if (!index || index > delivered_index_) return CS_ERR_INVALID_PARAM;
    constexpr char kReason[] = "the application has discarded its state";
    unusable_from_ = index;
    report_validity(false, kReason);
    if (stage_ == Stage::attached) {
        pb::FromApplication from;
        from.mutable_detach()->set_reason(kReason);
        send(std::move(from));
        session_.flush();
    }
    if (session_.up()) session_.fail(pb::BUSY, kReason);
    return CS_OK;
}

cs_error_t ApplicationRole::snapshot_saved(uint64_t snapshot, uint64_t index, const char* error) {
    return snapshots_.finish_save(snapshot, index, error) ? CS_OK : CS_ERR_NOT_EXIST;
}

cs_error_t ApplicationRole::snapshot_loaded(uint64_t snapshot, const char* error, Time now) {
    const auto load = snapshots_.finish_load(snapshot, error);
    if (!load) return CS_ERR_NOT_EXIST;
    if (!error && !load->is_trial) {
        applied_index_ = durable_index_ = delivered_index_ = load->index;
        cluster_ = load->cluster;
        unusable_from_ = 0;
        forget_prepares(0, load->index);
        // After a restore, the same indexes belong to other writes.
        cancelled_indexes_.clear();
    }
    if (stage_ == Stage::waiting) session_.start(now);
    return CS_OK;
}

cs_error_t ApplicationRole::digest(uint64_t index, uint64_t value) {
    if (!pending_digests_.erase(index)) return CS_ERR_NOT_EXIST;
    pb::FromApplication from;
    from.mutable_digest()->set_index(index);
    from.mutable_digest()->set_value(value);
    send(std::move(from));
    return CS_OK;
}

cs_error_t ApplicationRole::set_longest_lease(uint64_t duration_ms) {
    if (std::exchange(longest_lease_ms_, duration_ms) == duration_ms) return CS_OK;
    if (stage_ != Stage::attached && stage_ != Stage::attach_sent) return CS_OK;
    pb::FromApplication from;
    from.set_longest_lease_ms(duration_ms);
    send(std::move(from));
    return CS_OK;
}

void ApplicationRole::flush() {
    send_run_response();
    for (;;) {
        const size_t queued_bytes = session_.out().bytes();
        if (session_.up() && queued_bytes < kMaxQueuedChunkBytes)
            snapshots_.send_chunks(kMaxQueuedChunkBytes - queued_bytes);
        session_.flush();
        if (session_.out().bytes() > 0 || !session_.up() ||
            session_.out().pushed() == last_pushed_bytes_)
            break;
        last_pushed_bytes_ = session_.out().pushed();
    }
    session_.pause(events_.bytes() > kMaxUndeliveredBytes);
}

}  // namespace assent::lib
