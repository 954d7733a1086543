#include "lib/client_requests.h"

#include <algorithm>
#include <utility>

namespace assent::lib {

namespace {

using std::chrono::milliseconds;

constexpr size_t kFill = 256u << 10;  // bytes in the session's output: what has not left can still be taken back
constexpr milliseconds kAnswerTravel{20};
constexpr milliseconds kLongestRepeat{500};
constexpr milliseconds kGrace{200};
constexpr milliseconds kStay{5'000};  // with a server, once all have said that they cannot
constexpr milliseconds kIdle{1'000};  // at the least: 65,536 clients cannot write in less

const std::string kMaybe = "the write may or may not be confirmed later; the last attempt said: ";

// Surely nothing was done in this attempt, and another one may do better.
bool is_passing(pb::Code code) {
    return code == pb::BUSY || code == pb::NO_MAJORITY || code == pb::NO_MASTER || code == pb::TIMED_OUT ||
           code == pb::NOT_REACHABLE;
}

// This daemon sees no master, or no majority.
bool cannot(pb::Code code) { return code == pb::NO_MAJORITY || code == pb::NO_MASTER || code == pb::NOT_REACHABLE; }

// What only a master answers.
bool asks_master(const pb::Request& request) {
    return request.has_write() || request.has_outcome() ||
           (request.has_read() && request.read().level() == pb::LEVEL_MASTER);
}

// Surely nothing was done in this attempt, nor would be in another one.
bool is_refusal(pb::Code code) { return code == pb::USAGE || code == pb::BAD_REQUEST || code == pb::NOT_PERMITTED; }

size_t bytes_of(const pb::Request& request) { return request.write().data().size() + request.read().query().size(); }

}  // namespace

ClientRequests::ClientRequests(Reactor& reactor, DaemonSession& session, Rules rules, std::function<void()> writable)
    : reactor_(reactor), session_(session), rules_(rules), writable_(std::move(writable)) {}

// ---- coming in

bool ClientRequests::admit(const pb::Request& request, bool waited_for) {
    const size_t places = waited_for ? table_.size() - claim_waits_ : outstanding();
    // One larger than all the room is taken when it is alone.
    const bool room = places < rules_.outstanding && (bytes_ == 0 || bytes_ + bytes_of(request) <= rules_.bytes);
    if (!room) refused_ = true;
    return room;
}

uint64_t ClientRequests::submit(pb::Request&& request, Time deadline, Done done, Repeat repeat) {
    const uint64_t id = fresh_id();
    Pending& p = table_.try_emplace(table_.end(), id)->second;
    p.request = std::move(request);
    p.request.set_id(id);
    if (p.request.group().empty()) p.request.set_group(session_.group());
    p.deadline = deadline;
    p.done = std::move(done);
    p.repeat = repeat;
    if (p.request.sequence() != 0) {  // chosen by the caller, an earlier incarnation of which may have sent it
        p.era = std::make_shared<Era>();
        p.era->unanswered = {p.request.first_unanswered(), p.request.sequence()};
        p.maybe_done = true;
    }
    bytes_ += bytes_of(p.request);
    if (p.request.has_claim_wait()) ++claim_waits_;
    times_.emplace_hint(times_.end(), deadline, id);
    reactor_.wake_at(deadline);
    to_send_.push_back(id);
    return id;
}

// ---- going out

void ClientRequests::fill(Time now) {
    while (session_.up() && session_.out().bytes() < kFill && !to_send_.empty()) {
        const uint64_t id = to_send_.front();
        to_send_.pop_front();
        const auto it = table_.find(id);
        if (it == table_.end() || it->second.on_session) continue;
        if (it->second.request.has_write() && !it->second.era && !may_identify(now))
            nameless_.push_back(id);
        else
            send(id, it->second, now);
    }
}

// Is the client id good for another write? If not, one is asked for: the daemon answers that at once.
bool ClientRequests::may_identify(Time now) {
    if (stale_ || (era_->unanswered.empty() && now - era_->used > kIdle)) want_fresh_era();
    return fresh_era_id_ == 0;
}

void ClientRequests::begin_era(const pb::ClientIdentity& client, Time now) {
    era_ = std::make_shared<Era>();
    era_->client = client;
    era_->used = now;
    stale_ = false;
}

void ClientRequests::identify(Pending& p) {
    if (!p.era) {
        p.era = era_;
        *p.request.mutable_client() = era_->client;
        p.request.set_sequence(++era_->last_sequence);
        era_->unanswered.insert(era_->unanswered.end(), p.request.sequence());
    }
    p.request.set_first_unanswered(*p.era->unanswered.begin());
}

// Surely nobody has it under its id, and nobody would take it.
void ClientRequests::rename(Pending& p) {
    p.era->unanswered.erase(p.request.sequence());
    stale_ = stale_ || p.era == era_;
    p.era.reset();
}

void ClientRequests::send(uint64_t id, Pending& p, Time now) {
    const auto left = std::chrono::duration_cast<milliseconds>(p.deadline - now);
    if (left.count() <= 0) return;  // the next tick ends it
    if (p.request.has_write()) identify(p);
    // The daemon knows best what became of it: its word shall come before our own time is over.
    const auto travel = std::min(kAnswerTravel, left / 4);
    p.request.set_deadline_ms(uint64_t(std::max<int64_t>((left - travel).count(), 1)));
    p.request.set_fail_fast(rules_.fail_fast && !p.maybe_done);  // its outcome is waited for
    pb::ClientFrame frame;
    frame.mutable_request()->Swap(&p.request);
    session_.push(frame);
    frame.mutable_request()->Swap(&p.request);
    p.on_session = true;
    p.leaves_at = session_.out().pushed();
    if (p.retry != kNever) times_.erase({p.retry, id});
    p.retry = kNever;
}

// ---- the session

bool ClientRequests::on_up(const pb::HelloReply& hello, Time now) {
    const assent_cluster_id_t cluster{hello.cluster_high(), hello.cluster_low()};
    const bool known = cluster_.high || cluster_.low;
    const bool tells = cluster.high || cluster.low;
    if (hello.client().random() == 0 && !session_.group().empty()) {
        session_.fail(pb::NO_MAJORITY, "the daemon is not in its cluster yet: " + hello.reason());
        return false;
    }
    if (known && !tells) {
        session_.fail(pb::NO_MAJORITY, "the daemon's ledger is empty, and it has not joined its cluster again yet");
        return false;
    }
    node_ = hello.node();
    ++connects_;
    if (known && (cluster.high != cluster_.high || cluster.low != cluster_.low))
        new_cluster("the daemon belongs to another cluster now");
    if (tells) cluster_ = cluster;
    if (!era_ || stale_ || era_->unanswered.empty()) begin_era(hello.client(), now);
    to_send_.clear();
    nameless_.clear();
    for (auto& [id, p] : table_) {
        if (p.retry == kNever) to_send_.push_back(id);
    }
    return true;  // what there is to send goes with the next flush: behind the watches, which are to see it
}

// What a master of the old cluster may have got has no place in the new one.
void ClientRequests::new_cluster(const std::string& reason) {
    era_.reset();
    for (auto it = table_.begin(); it != table_.end();) {
        const auto at = it++;
        Pending& p = at->second;
        if (!p.era) continue;
        if (p.maybe_done) {
            pb::Reply reply;
            reply.set_code(pb::UNKNOWN);
            reply.set_reason(reason);
            finish(at, std::move(reply));
        } else {
            p.era.reset();
        }
    }
}

void ClientRequests::on_down(bool for_good) {
    to_send_.clear();
    nameless_.clear();
    fresh_era_id_ = 0;
    for (auto it = table_.begin(); it != table_.end();) {
        const auto at = it++;
        Pending& p = at->second;
        const bool sent = std::exchange(p.on_session, false);
        // What did not leave whole cannot have been understood.
        p.maybe_done = p.maybe_done || (sent && p.request.has_write() && session_.out().written() >= p.leaves_at);
        if (!sent && !for_good) continue;
        if (p.code == pb::DONE || for_good) {  // else what a daemon said tells more
            p.code = session_.code();
            p.reason = session_.reason();
        }
        // Handed over twice, mastership would be where nobody wanted it.
        const bool once = p.repeat == Repeat::no || p.request.has_move_master();
        // What somebody may have ends with its time: the group may come back.
        if ((sent && once) || (for_good && !p.maybe_done)) expire(at);
    }
}

void ClientRequests::on_reply(pb::Reply&& reply, Time now) {
    if (reply.id() == fresh_era_id_ && fresh_era_id_ != 0) {
        fresh_era_id_ = 0;
        const bool given = reply.code() == pb::DONE && reply.client().random() != 0;
        if (given) begin_era(reply.client(), now);
        era_->used = now;  // without another one the old one has to do
        stale_ = false;
        to_send_.insert(to_send_.begin(), nameless_.begin(), nameless_.end());
        nameless_.clear();
        return;
    }
    const auto it = table_.find(reply.id());
    if (it == table_.end() || !it->second.on_session) return;  // its time was over
    Pending& p = it->second;
    p.on_session = false;
    if (p.era) p.era->used = now;
    const bool undecided = p.request.has_write() && reply.code() == pb::UNKNOWN && reply.index() == 0;
    const bool first_time = undecided && !std::exchange(p.maybe_done, true);
    if (reply.forgotten() && reply.code() == pb::BUSY && p.era && !p.maybe_done) rename(p);
    if (is_worth_repeating(p, reply, now)) {
        p.code = reply.code();
        p.reason = reply.reason();
        if (first_time) return to_send_.push_back(it->first);  // the daemon holds it until there is a master again
        again(it->first, p, now);
        return go_elsewhere(reply, now);
    }
    if (reply.code() == pb::DONE && asks_master(p.request)) {
        refused_by_ = 0;
        refused_since_ = stay_until_ = Time();
    }
    const bool final = reply.code() == pb::DONE || reply.code() == pb::CANCELLED || reply.code() == pb::UNKNOWN;
    const bool not_done = !p.maybe_done && (is_passing(reply.code()) || is_refusal(reply.code()));
    if (p.request.has_write() && !final && !not_done) {
        // An earlier attempt may have reached a master, or this daemon says what this library does not know.
        reply.set_code(pb::UNKNOWN);
        reply.set_reason(kMaybe + reply.reason());
        reply.clear_index();
    }
    finish(it, std::move(reply));
}

// Is there another server to ask, which may see more of the cluster?
bool ClientRequests::others_may(pb::Code code, Time now) {
    if (!cannot(code) || session_.servers() < 2) return false;
    if (refused_since_ == Time()) refused_since_ = now;
    if (refused_by_ + 1 < session_.servers()) return true;
    if (stay_until_ == Time()) stay_until_ = now + kStay;  // all have said so
    if (now < stay_until_) return false;
    refused_by_ = 0;
    stay_until_ = Time();
    return true;
}

// What is under way here has a moment to be answered. After that it is asked for elsewhere, under the same id.
void ClientRequests::go_elsewhere(const pb::Reply& reply, Time now) {
    if (!others_may(reply.code(), now)) return;
    const bool soon = now - refused_since_ < kGrace;
    const auto holds_back = [soon](const auto& item) {
        const Pending& p = item.second;
        return p.on_session && (soon || p.repeat == Repeat::no || p.request.has_move_master());
    };
    if (std::any_of(table_.begin(), table_.end(), holds_back)) return;
    refused_since_ = Time();
    ++refused_by_;
    for (auto& [id, p] : table_) {
        if (p.retry == kNever) continue;
        times_.erase({p.retry, id});
        p.retry = kNever;  // it goes with the next session
    }
    session_.leave(reply.code(), reply.reason());
}

bool ClientRequests::is_worth_repeating(const Pending& p, const pb::Reply& reply, Time now) {
    if (reply.forgotten() && p.maybe_done) return false;  // no master will ever tell
    if (p.request.has_write() && reply.code() == pb::UNKNOWN) return reply.index() == 0;
    if (p.repeat == Repeat::no) return false;
    // All its time is over, or it may be what ends the masters' applications: the daemon has tried several.
    if (p.request.has_read() && reply.code() == pb::TIMED_OUT) return false;
    const bool tells = (rules_.eager && reply.code() == pb::NO_MAJORITY) || (rules_.fail_fast && cannot(reply.code()));
    if (tells && !p.maybe_done && !others_may(reply.code(), now)) return false;
    return is_passing(reply.code());
}

void ClientRequests::again(uint64_t id, Pending& p, Time now) {
    p.retry = now + p.back_off;
    p.back_off = std::min(2 * p.back_off, kLongestRepeat);
    times_.emplace(p.retry, id);
    reactor_.wake_at(p.retry);
}

// ---- ending

void ClientRequests::expire(Table::iterator it) {
    const Pending& p = it->second;
    pb::Reply reply;
    const auto say = [&reply](pb::Code code, const std::string& reason) {
        reply.set_code(code);
        reply.set_reason(reason);
    };
    if (p.code != pb::DONE)
        say(p.code, p.reason);
    else if (p.on_session)
        say(pb::TIMED_OUT, "the daemon did not answer in time");
    else if (session_.up())
        say(pb::BUSY, "the daemon takes no requests");
    else
        say(session_.code(), session_.reason());
    const bool said_so = reply.code() == pb::UNKNOWN && !reply.reason().empty();
    if ((p.maybe_done || (p.on_session && p.request.has_write())) && !said_so)
        say(pb::UNKNOWN, kMaybe + reply.reason());
    finish(it, std::move(reply));
}

void ClientRequests::finish(Table::iterator it, pb::Reply&& reply) {
    Pending& p = it->second;
    if (p.era) {
        *reply.mutable_client() = p.request.client();
        reply.set_sequence(p.request.sequence());
        if (reply.code() != pb::UNKNOWN || reply.index() != 0)
            p.era->unanswered.erase(p.request.sequence());
        else if (p.era == era_)
            want_fresh_era();
    } else if (p.request.has_outcome()) {
        *reply.mutable_client() = p.request.outcome().client();
        reply.set_sequence(p.request.outcome().sequence());
    }
    times_.erase({p.deadline, it->first});
    if (p.retry != kNever) times_.erase({p.retry, it->first});
    bytes_ -= bytes_of(p.request);
    if (p.request.has_claim_wait()) --claim_waits_;
    const Done done = std::move(p.done);
    table_.erase(it);
    if (done) done(std::move(reply));
    if (on_over) on_over();
    look_for_room();
}

void ClientRequests::told() {
    --untold_;
    look_for_room();
}

void ClientRequests::look_for_room() {
    if (!refused_ || outstanding() > rules_.outstanding / 2 || bytes_ > rules_.bytes / 2) return;
    refused_ = false;
    writable_();
}

// The table on the daemons' side may have dropped this client, and then it says unknown for ever.
void ClientRequests::want_fresh_era() {
    stale_ = true;
    if (!session_.up() || fresh_era_id_ != 0) return;
    fresh_era_id_ = fresh_id();
    pb::ClientFrame frame;
    frame.mutable_request()->set_id(fresh_era_id_);
    frame.mutable_request()->set_group(session_.group());
    frame.mutable_request()->mutable_identity();
    session_.push(frame);
}

// ---- time

Time ClientRequests::next_tick() const { return times_.empty() ? kNever : times_.begin()->first; }

void ClientRequests::tick(Time now) {
    while (!times_.empty() && times_.begin()->first <= now) {
        const auto [time, id] = *times_.begin();
        times_.erase(times_.begin());
        const auto it = table_.find(id);
        if (it == table_.end()) continue;
        if (it->second.deadline <= now) {
            expire(it);
        } else {
            it->second.retry = kNever;
            to_send_.push_back(id);
        }
    }
}

}  // namespace assent::lib
