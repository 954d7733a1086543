// Fuzzes the daemon's handling of an attached application that sends arbitrary messages while the
// group and its clients keep running. The target checks that:
// - the core receives only results for entries that it has submitted or decided;
// - the application receives what doc/reference/application-protocol.md promises;
// - each query gets at most one reply, and each snapshot save or restore gets exactly one.
#include <set>

#include "consensus/core/assert.h"
#include "daemon/group/attached/attached_driver.h"
#include "input.h"
#include "tests/support/application_runs.h"
#include "tests/unit/daemon/group/fake_environment.h"

namespace {

using namespace assent;
using namespace assent::attached;

constexpr int64_t kRequestUs = 60'000'000;

// A model of the group's ledger, including entries that are not decided yet.
struct LedgerModel {
    std::vector<EntryPtr> entries;  // from index 1
    std::set<uint64_t> cancelled;
    DecidedIndexes delivered;

    const Entry& at(uint64_t index) const { return *entries.at(index - 1); }
    uint64_t next_write(uint64_t after) const {
        for (uint64_t i = after + 1; i <= entries.size(); ++i) {
            if (at(i).kind == EntryKind::write) return i;
        }
        return 0;
    }
    EntryPtr append(uint8_t selector, std::string_view data) {
        auto e = std::make_shared<Entry>();
        e->index = Index(entries.size() + 1);
        e->epoch = Epoch(1);
        e->kind = selector % 4 == 0 ? EntryKind::epoch : EntryKind::write;
        if (selector % 4 == 1) cancelled.insert(e->index.value);
        e->data = data;
        return entries.emplace_back(std::move(e));
    }
};

// The state of one session, as seen by the application.
struct SessionModel {
    uint64_t id = 0;  // 0 if there is no session
    size_t max_pending = 0;
    uint64_t last_delivered = 0;
    // The prepare requests for undecided entries, by index.
    std::map<uint64_t, uint64_t> pending_prepares;
    uint64_t last_prepare_id = 0, last_query = 0, last_ping = 0;
    std::set<uint64_t> digests;
    // The id from the current SnapshotLoad message, or 0.
    uint64_t loading = 0;
    uint64_t load_index = 0;

    void check_decided_entry(const LedgerModel& ledger, uint64_t index, bool cancel) {
        ASSENT_ASSERT(!loading && index == ledger.next_write(last_delivered) &&
                      Index(index) <= ledger.delivered.confirm);
        ASSENT_ASSERT(cancel == (ledger.cancelled.count(index) != 0));
        last_delivered = index;
        pending_prepares.erase(index);
    }
    void prepare(const LedgerModel& ledger, const pb::ToApplication::Prepare& p) {
        ASSENT_ASSERT(!loading && p.index() > last_delivered &&
                      p.prepare_token() > last_prepare_id);
        ASSENT_ASSERT(p.writes(0).data() == ledger.at(p.index()).data);
        last_prepare_id = pending_prepares[p.index()] = p.prepare_token();
        ASSENT_ASSERT(pending_prepares.size() <= max_pending);
    }
    void digest(const LedgerModel& ledger, uint64_t index) {
        const uint64_t next = ledger.next_write(last_delivered);
        ASSENT_ASSERT(index >= last_delivered && (!next || next > index));
        digests.insert(index);
    }
    void take(const LedgerModel& ledger, const pb::ToApplication& m) {
        switch (m.what_case()) {
            case pb::ToApplication::kPrepare: return prepare(ledger, m.prepare());
            case pb::ToApplication::kConfirm:
                // The data may be omitted only if the application still has it from a Prepare.
                ASSENT_ASSERT(m.confirm().prepared_count()
                                  ? pending_prepares.contains(m.confirm().index())
                                  : m.confirm().writes(0).data() ==
                                        ledger.at(m.confirm().index()).data);
                return check_decided_entry(ledger, m.confirm().index(), false);
            case pb::ToApplication::kCancel:
                return check_decided_entry(ledger, m.cancel().index(), true);
            case pb::ToApplication::kWithdraw:
                pending_prepares.erase(pending_prepares.lower_bound(m.withdraw().from()),
                                       pending_prepares.end());
                break;
            case pb::ToApplication::kQuery:
                ASSENT_ASSERT(!loading && m.query().id() == ++last_query);
                break;
            case pb::ToApplication::kPing: ASSENT_ASSERT(m.ping().id() == ++last_ping); break;
            case pb::ToApplication::kDigest: return digest(ledger, m.digest().index());
            case pb::ToApplication::kSnapshotLoad:
                ASSENT_ASSERT(!loading && pending_prepares.empty());
                loading = m.snapshot_load().id();
                load_index = m.snapshot_load().index();
                break;
            case pb::ToApplication::kSnapshotChunk:
                ASSENT_ASSERT(m.snapshot_chunk().id() == loading);
                break;
            case pb::ToApplication::kSnapshotEnd:
                ASSENT_ASSERT(m.snapshot_end().id() == loading);
                if (m.snapshot_end().code() != pb::DONE) loading = 0;
                break;
            default: break;
        }
    }
    void loaded() {
        last_delivered = load_index;
        pending_prepares.clear();
        digests.clear();
        loading = 0;
    }
};

AttachedOptions options() {
    AttachedOptions options;
    options.name = "jobs";
    options.session.window_entries = 4;
    options.session.max_queries = 2;
    options.digest_every = 3;
    options.session.max_digest_requests = 2;
    options.max_results = 2;
    return options;
}

class Group : public test::FakeEnvironment, public DriverCallbacks {
  public:
    Group() {
        now_us = 1;
        driver_ =
            std::make_unique<AttachedDriver>(options(), cache(UINT64_MAX), ports(), *this, *this);
    }

    void step(fuzz::Input& input) {
        const uint8_t selector = input.byte();
        switch (selector % 20) {
            case 0:
            case 1: ledger_.append(selector / 20, input.piece()); break;
            case 2: return prepare();
            case 3:
            case 4: return decide(selector / 20 + 1);
            case 5: return withdraw(input.byte());
            case 6: return query(input);
            case 7: return forget(input.byte());
            case 8: {
                const uint8_t selector = input.byte();
                now_us += int64_t(selector) * 100'000;
                driver_->compare_at(Index(session_.last_delivered + selector % 3));
                return driver_->tick(now_us);
            }
            case 9: return attach(input);
            case 10: {
                pb::Attach attach_;
                if (attach_.ParseFromString(std::string(input.piece()))) try_attach(attach_, 1);
                return;
            }
            case 11: return send_raw_from_application(input.piece());
            case 12:
            case 13:
            case 14: return send_from_application(make_valid_message(input));
            case 15: return close_session();
            case 16: return snapshot(selector / 20, input);
            case 17: return from_client(selector / 20, input);
            case 18:
                if (selector / 20 % 4)
                    return driver_->set_role(selector / 20 & 1, Epoch(selector / 40));
                joined_ = true;
                break;
            default:
                if (selector / 20 == 1) return driver_->set_diverged("reported by a peer");
                return driver_->flush();
        }
    }
    void end() {
        driver_->flush();
        now_us += kRequestUs;
        driver_->tick(now_us);
        ASSENT_ASSERT(snapshot_requests_.empty());
        close_session();
        driver_->flush();
        ASSENT_ASSERT(driver_->status().state != AppState::healthy &&
                      driver_->status().state != AppState::failed);
    }

  private:
    // ---- Interfaces that the driver calls

    Index first() const override { return Index(ledger_.entries.empty() ? 0 : 1); }
    Index durable() const override { return Index(ledger_.entries.size()); }
    Index accepted() const override { return ledger_.delivered.confirm; }
    std::optional<Position> position_at(Index) const override { return {}; }
    uint64_t epoch_digest(Epoch) const override { return 0; }
    ClusterId cluster() const override { return joined_ ? ClusterId{1, 2} : ClusterId(); }
    // The driver must never read the ledger, because all decided entries are cached.
    void read(ports::Reader, Index, Index, uint64_t, ReadFn) override { ASSENT_ASSERT(false); }

    using test::FakeEnvironment::send;
    void send(uint64_t session, uint64_t request, const pb::ServerFrame& f) override {
        ASSENT_ASSERT(session == request && snapshot_requests_.count(request));
        if (f.has_snapshot_chunk()) ASSENT_ASSERT(f.snapshot_chunk().id() == request);
    }
    void reply(uint64_t session, const pb::Reply& r) override {
        ASSENT_ASSERT(session == r.id() && snapshot_requests_.erase(session));
        ASSENT_ASSERT((r.code() == pb::DONE) == r.reason().empty());
    }
    void send(uint64_t session, pb::ToApplication&& m) override {
        ASSENT_ASSERT(session == session_.id);
        for (const pb::ToApplication& part : test::split_run(m)) session_.take(ledger_, part);
    }
    void close(uint64_t session, pb::Code code, const std::string& reason) override {
        ASSENT_ASSERT(session == session_.id && (code == pb::DONE || !reason.empty()));
        session_ = SessionModel();
    }

    void run(Event&& e) override { check_received(e); }
    void on_applied(Index upto, const std::vector<AppliedResult>& results) override {
        ASSENT_ASSERT(upto == applied_);
        Index before;
        for (const AppliedResult& r : results) {
            ASSENT_ASSERT(r.index > before && r.index <= upto && !r.result.empty());
            ASSENT_ASSERT(ledger_.at(r.index.value).kind == EntryKind::write);
            ASSENT_ASSERT(!ledger_.cancelled.count(r.index.value));
            before = r.index;
        }
    }
    void on_query_response(Token token, const Result<std::string>& answer, Index at) override {
        ASSENT_ASSERT(pending_queries_.erase(token.value) && at.value <= ledger_.entries.size());
        ASSENT_ASSERT(answer || !answer.error().empty());
    }
    void on_digest(Index index, uint64_t) override {
        ASSENT_ASSERT(session_.digests.erase(index.value));
    }
    void on_store_replaced() override {
        if (!attaching_) session_.loaded();
    }
    void check_received(const Event& e) {
        if (const auto* o = std::get_if<event::PrepareResults>(&e)) {
            for (Index i : o->accepted) ASSENT_ASSERT(prepared_.count(i.value));
            for (const Rejection& r : o->rejected)
                ASSENT_ASSERT(prepared_.count(r.index.value) && !r.reason.empty() &&
                              r.reason.size() <= kMaxReasonBytes);
        } else if (const auto* a = std::get_if<event::Applied>(&e)) {
            ASSENT_ASSERT(a->index > applied_ && a->index <= ledger_.delivered.confirm);
            applied_ = a->index;
        } else if (const auto* n = std::get_if<event::ApplicationAttached>(&e)) {
            ASSENT_ASSERT(n->applied <= ledger_.delivered.confirm);
            applied_ = n->applied;
        } else if (!std::holds_alternative<event::ApplicationVersion>(e)) {
            const auto* h = std::get_if<event::ApplicationStateChanged>(&e);
            ASSENT_ASSERT(h && h->state != state_);
            state_ = h->state;
        }
    }

    // ---- Events from the core

    void prepare() {
        std::vector<EntryPtr> entries;
        for (uint64_t i = ledger_.delivered.confirm.value + 1; i <= ledger_.entries.size(); ++i) {
            if (ledger_.at(i).kind != EntryKind::write) continue;
            prepared_.insert(i);
            entries.push_back(ledger_.entries[i - 1]);
        }
        driver_->prepare(std::move(entries));
    }
    void decide(size_t max_count) {
        std::vector<DecidedEntry> decided_entries;
        Index upto = ledger_.delivered.confirm;
        while (max_count-- && upto.value < ledger_.entries.size()) {
            upto = next(upto);
            const bool no = ledger_.cancelled.count(upto.value);
            decided_entries.push_back(
                {ledger_.entries[upto.value - 1], no ? std::make_shared<Entry>() : nullptr});
        }
        if (decided_entries.empty()) return;
        ledger_.delivered = {upto, Index(ledger_.entries.size())};
        cache().add(std::move(decided_entries), ledger_.delivered);
        driver_->on_decided(upto);
    }
    // Withdraws undecided entries. Decided entries are never withdrawn.
    void withdraw(uint8_t offset) {
        const uint64_t from = ledger_.delivered.confirm.value + 1 + offset;
        prepared_.erase(prepared_.lower_bound(from), prepared_.end());
        driver_->withdraw(Index(from));
    }

    // ---- Events from clients

    void query(fuzz::Input& input) {
        const uint8_t selector = input.byte();
        pending_queries_.insert(++last_id_);
        if (selector & 1)
            driver_->query(Token(last_id_), Index(selector / 2), std::string(input.piece()), 0);
        else
            driver_->look_up_result(Token(last_id_), Index(selector / 2));
    }
    void forget(uint8_t choice) {
        // Flush first, because a reply that is already queued would still be delivered.
        driver_->flush();
        if (pending_queries_.empty()) return;
        const auto it = std::next(pending_queries_.begin(), choice % int(pending_queries_.size()));
        driver_->forget(Token(*it));
        pending_queries_.erase(it);
    }
    // Starts a snapshot save or restore. The session and the request use the same id.
    void snapshot(uint8_t selector, fuzz::Input& input) {
        const Snapshots::Client client{++last_id_, last_id_, now_us + kRequestUs, nullptr};
        snapshot_requests_.insert(last_id_);
        if (selector & 1) return driver_->save_snapshot(client);
        const uint64_t index = input.byte(), bytes = input.number(3);
        driver_->restore_snapshot(client, {Index(index), bytes, {1, 2}});
    }
    void from_client(uint8_t selector, fuzz::Input& input) {
        if (snapshot_requests_.empty()) return;
        const uint64_t id = *snapshot_requests_.rbegin();
        if (selector % 4 == 3) {
            snapshot_requests_.erase(id);
            return driver_->snapshots().handle_client_closed(id);
        }
        pb::ClientFrame frame;
        if (selector % 4 == 0) {
            if (!frame.ParseFromString(std::string(input.piece()))) return;
        } else if (selector % 4 == 1) {
            frame.mutable_snapshot_chunk()->set_id(id);
            frame.mutable_snapshot_chunk()->set_offset(input.number(2));
            frame.mutable_snapshot_chunk()->set_data(std::string(input.piece()));
        } else {
            frame.mutable_snapshot_ack()->set_id(id);
            frame.mutable_snapshot_ack()->set_bytes(input.number(3));
        }
        driver_->snapshots().handle_client_frame(id, frame);
    }

    // ---- Messages from the application

    void attach(fuzz::Input& input) {
        const uint8_t flags = input.byte(), applied = input.byte();
        pb::Attach a;
        a.set_group("jobs");
        a.set_applied(applied);
        a.set_durable(flags & 1 ? applied / 2 : applied);
        a.set_cluster_high(applied ? 1 : 0);
        a.set_cluster_low(applied ? 2 : 0);
        a.set_digests(flags & 2);
        a.set_snapshots(flags & 4);
        a.set_keeps_prepares(flags & 16);
        a.set_max_pending(flags / 64);
        try_attach(a, flags & 8 ? 2 : 1);
    }
    void try_attach(const pb::Attach& a, pid_t pid) {
        const uint64_t id = ++last_id_;
        pb::AttachReply reply;
        attaching_ = true;
        driver_->attach({id, pid, "fuzz"}, a, reply);
        attaching_ = false;
        ASSENT_ASSERT((reply.code() == pb::DONE) == reply.reason().empty());
        if (reply.code() != pb::DONE) return;
        ASSENT_ASSERT(!session_.id && reply.next() == a.applied() + 1);
        session_ = SessionModel();
        session_.id = id;
        session_.last_delivered = a.applied();
        session_.max_pending = a.max_pending() ? a.max_pending() : SessionLimits().max_pending;
        driver_->activate(id);
    }
    void close_session() {
        if (const uint64_t id = std::exchange(session_.id, 0)) driver_->handle_session_closed(id);
        session_ = SessionModel();
    }
    void send_from_application(const pb::FromApplication& m) {
        if (!session_.id) return;
        if (m.has_snapshot_loaded() && m.snapshot_loaded().code() != pb::DONE) {
            const uint64_t id = session_.id, load = session_.loading;
            driver_->handle_message(id, m);
            // The driver must close the session if the application fails to load the snapshot.
            ASSENT_ASSERT(session_.id != id || m.snapshot_loaded().id() != load || !load);
        } else {
            driver_->handle_message(session_.id, m);
        }
    }
    void send_raw_from_application(std::string_view bytes) {
        pb::FromApplication m;
        if (m.ParseFromString(std::string(bytes))) return send_from_application(m);
        // The server closes the session.
        close_session();
    }
    pb::FromApplication make_valid_message(fuzz::Input& input) const;
    pb::FromApplication make_snapshot_message(uint8_t selector, fuzz::Input& input) const;

    LedgerModel ledger_;
    SessionModel session_;
    bool joined_ = false, attaching_ = false;
    // The application state that was last reported to the core.
    AppState state_ = AppState::healthy;
    // The last id used. Sessions, requests and tokens share one counter.
    uint64_t last_id_ = 0;
    Index applied_;
    std::set<uint64_t> prepared_, pending_queries_, snapshot_requests_;
    std::unique_ptr<AttachedDriver> driver_;
};

pb::FromApplication Group::make_snapshot_message(uint8_t selector, fuzz::Input& input) const {
    pb::FromApplication m;
    const uint64_t id = input.byte();
    if (selector == 0) {
        m.mutable_snapshot_chunk()->set_id(id);
        m.mutable_snapshot_chunk()->set_offset(input.number(2));
        m.mutable_snapshot_chunk()->set_data(std::string(input.piece()));
    } else if (selector == 1) {
        m.mutable_snapshot_end()->set_id(id);
        m.mutable_snapshot_end()->set_code(pb::Code(input.byte()));
        m.mutable_snapshot_end()->set_index(input.byte());
        m.mutable_snapshot_end()->set_bytes(input.number(2));
    } else if (selector == 2) {
        m.mutable_snapshot_ack()->set_id(id);
        m.mutable_snapshot_ack()->set_bytes(input.number(2));
    } else {
        m.mutable_snapshot_loaded()->set_id(id);
        m.mutable_snapshot_loaded()->set_code(pb::Code(input.byte()));
    }
    return m;
}

pb::FromApplication Group::make_valid_message(fuzz::Input& input) const {
    pb::FromApplication m;
    const uint8_t selector = input.byte();
    const auto asked = session_.pending_prepares.empty()
                           ? std::pair<const uint64_t, uint64_t>(1, 1)
                           : *std::next(session_.pending_prepares.begin(),
                                        selector / 16 % int(session_.pending_prepares.size()));
    switch (selector % 12) {
        case 0:
        case 1:
            m.mutable_accept()->set_index(asked.first);
            m.mutable_accept()->set_prepare_token(asked.second);
            break;
        case 2:
            m.mutable_reject()->set_index(asked.first);
            m.mutable_reject()->set_prepare_token(asked.second);
            m.mutable_reject()->set_reason(std::string(input.piece()));
            break;
        case 3:
        case 4:
            m.mutable_applied()->set_index(selector % 12 == 3 ? session_.last_delivered
                                                              : input.byte());
            m.mutable_applied()->set_durable(input.byte());
            test::add_result(m).set_data(std::string(input.piece()));
            break;
        case 5:
            m.mutable_answer()->set_id(input.byte());
            m.mutable_answer()->set_code(pb::Code(selector / 16));
            m.mutable_answer()->set_data(std::string(input.piece()));
            break;
        case 6: m.mutable_pong()->set_id(session_.last_ping); break;
        case 7:
            m.mutable_digest()->set_index(selector & 16 ? session_.last_delivered : input.byte());
            m.mutable_digest()->set_value(selector);
            break;
        case 8:
        case 9:
        case 10: return make_snapshot_message(selector / 12 % 4, input);
        default: m.mutable_detach()->set_reason("enough"); break;
    }
    return m;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    fuzz::Input input(data, size);
    Group group;
    while (!input.empty()) group.step(input);
    group.end();
    return 0;
}
