// Fuzzes libassent's client role with arbitrary messages from the daemon, over several sessions.
// The target checks that:
// - every request completes exactly once, with a reply or a timeout;
// - a write that a master may have received is never reported as definitely failed;
// - a write id is never used for two different writes.
#include <deque>
#include <map>
#include <set>

#include "client/libassent/client_requests.h"
#include "client/libassent/subscriptions.h"
#include "input.h"
#include "scripted_daemon.h"

namespace {

using namespace assent;

constexpr std::chrono::seconds kDeadline{10};

// Records what the daemon has sent and received. Requests keep their ids across sessions.
struct ProtocolModel {
    using WriteId = std::tuple<uint64_t, uint64_t, uint64_t>;
    bool has_hello_reply = false;
    // The requests of the current session that have no reply yet.
    std::set<uint64_t> unanswered;
    std::set<uint64_t> writes;
    // The writes that had no reply when their session was lost.
    std::set<uint64_t> in_doubt;
    std::map<uint64_t, std::set<int>> replies;
    std::map<WriteId, std::string> content;
    std::set<uint64_t> randoms;
    // True if the daemon assigned a client id twice, in which case write ids cannot be checked.
    bool ids_repeat = false;

    void on_session_lost() {
        for (uint64_t id : unanswered) {
            if (writes.count(id)) in_doubt.insert(id);
        }
        unanswered.clear();
        has_hello_reply = false;
    }
    void on_daemon_frame(const pb::ServerFrame& frame) {
        const bool hello = frame.has_hello();
        const uint64_t random =
            hello ? frame.hello().client().random() : frame.reply().client().random();
        // The library derives a second client id from each one by negation.
        if (random && !(randoms.insert(random).second && randoms.insert(0 - random).second))
            ids_repeat = true;
        if (frame.wait_notice().code() == pb::UNKNOWN)
            replies[frame.wait_notice().id()].insert(pb::UNKNOWN);
        if (!frame.has_reply()) return;
        unanswered.erase(frame.reply().id());
        replies[frame.reply().id()].insert(frame.reply().code());
    }
    void on_library_frame(const pb::ClientFrame& frame) {
        if (!has_hello_reply) {
            ASSENT_ASSERT(frame.has_hello() && frame.hello().group() == "kv");
            has_hello_reply = true;
            return;
        }
        ASSENT_ASSERT(frame.has_request() || frame.has_watch_ack() || frame.has_watch_stop());
        if (!frame.has_request()) return;
        const pb::Request& r = frame.request();
        ASSENT_ASSERT(r.group() == "kv" && unanswered.insert(r.id()).second);
        if (!r.has_write()) return;
        writes.insert(r.id());
        ASSENT_ASSERT(r.sequence() > 0 && r.first_unanswered() > 0 &&
                      r.first_unanswered() <= r.sequence());
        ASSENT_ASSERT(r.predecessor() < r.sequence());
        const WriteId id(r.client().creation_index(), r.client().random(), r.sequence());
        const auto known = content.emplace(id, r.write().data()).first;
        ASSENT_ASSERT(ids_repeat || known->second == r.write().data());
    }
    void check_completion(uint64_t id, const pb::Reply& reply) {
        const pb::Code code = reply.code();
        if (code == pb::DONE || code == pb::CANCELLED ||
            (code == pb::UNKNOWN && reply.index() != 0))
            ASSENT_ASSERT(replies.count(id) && replies[id].count(code));
        else if (code != pb::UNKNOWN)  // The write has definitely failed.
            ASSENT_ASSERT(!in_doubt.count(id));
    }
};

// The state of one watch, as seen by the caller.
struct WatchModel {
    uint64_t id = 0;
    uint64_t from = 0;
    bool is_finished = false;

    // Checks that the queued changes of a watch of keys are in order, and that none is repeated.
    void take_changes(lib::Subscriptions& watches) const {
        std::pair<uint64_t, uint64_t> last(from, 0);
        for (auto taken = watches.take_change(id); taken && taken->change;
             taken = watches.take_change(id)) {
            const std::pair next(taken->change->index(), taken->change->ordinal());
            ASSENT_ASSERT(std::exchange(last, next) < next);
        }
    }

    static void check_event(assent_handle_t, const assent_watched_t* w, void* user) {
        WatchModel& self = *static_cast<WatchModel*>(user);
        ASSENT_ASSERT(!self.is_finished && w->reason);
        if (const auto position = lib::WatchPosition::parse(w->position))
            ASSENT_ASSERT(lib::WatchPosition::parse(position->to_text()) == position);
        if (w->event == ASSENT_WATCH_WRITE)
            ASSENT_ASSERT(w->index >= self.from);
        else if (w->event == ASSENT_WATCH_PROGRESS)
            self.from = std::max(self.from, w->index + 1);
        else
            self.is_finished = true;
    }
};

class Library {
  public:
    explicit Library(fuzz::ScriptedDaemon& daemon)
        : daemon_(daemon), session_(reactor_, daemon.path(), "kv", "fuzz", hooks()),
          requests_(reactor_, session_, {4, 100, false, false, true}, [] {}),
          watches_(reactor_, session_, requests_, events_) {
        session_.start(now_);
    }
    ~Library() { close(); }

    void step(fuzz::Input& input) {
        const uint8_t selector = input.byte();
        switch (selector % 16) {
            case 0:
            case 1: return session(input.byte());
            case 2: return send_from_daemon(fuzz::framed(input.piece()));
            case 3: return send_from_daemon(input.piece());
            case 4:
            case 5:
            case 6: return reply(input);
            case 7: return watched(input);
            case 8:
            case 9:
            case 10: return submit(selector / 16, input.piece());
            case 11: return watch(selector & 16, input.byte());
            case 12: return close();
            case 13: now_ += std::chrono::milliseconds(20 * input.byte()); return pump();
            case 14: return dispatch();
            default: return pump();
        }
    }
    void end() {
        now_ += 2 * kDeadline;
        pump();
        pump();
        ASSENT_ASSERT(open_ == 0 && requests_.outstanding() == 0 && requests_.bytes() == 0);
        dispatch();
    }

  private:
    // Returns the same hooks as lib::Client uses, but with a simulated clock.
    lib::DaemonSession::Hooks hooks() {
        return {
            [this](const pb::HelloReply& hello) {
                if (requests_.on_up(hello, now_)) watches_.on_up(hello);
            },
            [this](pb::ServerFrame&& frame, size_t) {
                if (frame.has_watched())
                    watches_.on_watched(frame.watched());
                else if (frame.has_wait_notice())
                    requests_.on_wait_notice(std::move(*frame.mutable_wait_notice()));
                else if (!frame.has_reply())
                    session_.fail(
                        pb::OTHER_ERROR,
                        "protocol error: the daemon sent an unexpected frame in a client session");
                else if (!watches_.on_reply(frame.reply(), now_))
                    requests_.on_reply(std::move(*frame.mutable_reply()), now_);
            },
            [this](bool, pb::Code, const std::string&) {
                requests_.on_down(false);
                watches_.on_down(false);
            }};
    }
    void pump() {
        reactor_.run_ready();
        session_.tick(now_);
        requests_.tick(now_);
        watches_.tick(now_);
        requests_.send_queued(now_);
        session_.flush();
        daemon_.receive_frames(
            [this](const pb::ClientFrame& frame) { model_.on_library_frame(frame); });
    }
    void dispatch() {
        pump();
        while (!events_.empty()) {
            const lib::Event event = events_.pop();
            if (!event.begin || event.begin()) event.run();
        }
        pump();
    }

    // ---- Actions of the daemon

    void session(uint8_t selector) {
        pump();
        now_ += std::chrono::milliseconds(1'500);
        pump();
        if (!daemon_.accept()) return;
        model_.on_session_lost();
        // Omit the Hello reply, so that the next message takes its place.
        if (selector & 8) return;
        pb::ServerFrame frame;
        pb::HelloReply& hello = *frame.mutable_hello();
        hello.set_protocol(8);
        hello.set_cluster_high(selector % 4);
        hello.mutable_client()->set_random(selector & 4 ? 0 : ++randoms_ << 32);
        send_from_daemon(fuzz::framed(frame.SerializeAsString()));
    }
    void close() {
        daemon_.receive_frames(
            [this](const pb::ClientFrame& frame) { model_.on_library_frame(frame); });
        daemon_.close();
        model_.on_session_lost();
        pump();
    }
    void send_from_daemon(std::string_view bytes) {
        daemon_.send_bytes(bytes,
                           [this](const pb::ServerFrame& frame) { model_.on_daemon_frame(frame); });
        pump();
    }
    void reply(fuzz::Input& input) {
        static const pb::Code codes[] = {pb::DONE,          pb::UNKNOWN,     pb::BUSY,
                                         pb::CANCELLED,     pb::NO_MASTER,   pb::BAD_REQUEST,
                                         pb::OTHER_ERROR,   pb::TIMED_OUT,   pb::USAGE,
                                         pb::NOT_PERMITTED, pb::NO_SUCH_KEY, pb::NO_MAJORITY};
        const uint8_t selector = input.byte();
        pb::ServerFrame frame;
        pb::Reply& r = *frame.mutable_reply();
        const auto& open = model_.unanswered;
        r.set_id(open.empty() || selector & 128
                     ? selector % 32
                     : *std::next(open.begin(), selector / 16 % int(open.size())));
        r.set_code(codes[selector % 16 % 12]);
        r.set_index(input.byte());
        if (selector & 64) r.mutable_client()->set_random(++randoms_ << 32);
        send_from_daemon(fuzz::framed(frame.SerializeAsString()));
    }
    void watched(fuzz::Input& input) {
        pb::ServerFrame frame;
        pb::Watched& w = *frame.mutable_watched();
        w.set_id(input.byte());
        for (int n = input.byte() % 4; n > 0; --n) {
            w.add_writes()->set_index(input.byte());
            w.mutable_writes(w.writes_size() - 1)->set_data(std::string(input.piece()));
        }
        w.set_upto(input.byte());
        if (w.upto() & 128) {
            w.mutable_point()->set_index(input.byte());
            pb::KeyChange& change = *w.add_key_changes();
            change.set_index(input.byte());
            change.set_ordinal(input.byte() % 4);
            change.set_has_more(input.byte() & 1);
            change.set_key(std::string(input.piece()));
            if (const auto position = lib::WatchPosition::parse(change.key());
                position && position->from)
                ASSENT_ASSERT(lib::WatchPosition::parse(position->to_text()) == position);
        }
        send_from_daemon(fuzz::framed(frame.SerializeAsString()));
    }

    // ---- Actions of the caller

    void submit(uint8_t selector, std::string_view data) {
        pb::Request request;
        if (selector % 4 == 0)
            request.mutable_read()->set_query(std::string(data));
        else if (selector % 4 == 1)
            request.mutable_outcome()->set_sequence(7);
        else
            request.mutable_write()->set_data(std::string(data) + std::to_string(submitted_));
        request.set_ordered(selector % 4 == 3);
        if (!requests_.admit(request)) return;
        const auto id = std::make_shared<uint64_t>(0);
        ++open_;
        ++submitted_;
        *id = requests_.submit(std::move(request), now_ + kDeadline,
                               [this, id](const pb::Reply& reply) {
                                   ASSENT_ASSERT(*id && open_ > 0);
                                   --open_;
                                   model_.check_completion(std::exchange(*id, 0), reply);
                               });
        pump();
    }
    void watch(bool add, uint8_t number) {
        if (add && watched_.size() < 8) {
            WatchModel& w = watched_.emplace_back();
            w.from = number;
            const lib::WatchPosition start{.from = number};
            w.id = number & 64 ? watches_.add_key_watch("", start, nullptr)
                               : watches_.add({start}, &WatchModel::check_event, &w);
        } else if (!watched_.empty()) {
            WatchModel& w = watched_[number % watched_.size()];
            w.take_changes(watches_);
            (void)watches_.remove(w.id);
            w.is_finished = true;
        }
        pump();
    }

    fuzz::ScriptedDaemon& daemon_;
    lib::Reactor reactor_;
    lib::Events events_;
    ProtocolModel model_;
    std::deque<WatchModel> watched_;
    lib::Time now_ = lib::Clock::now();
    uint64_t randoms_ = 0, submitted_ = 0;
    size_t open_ = 0;
    lib::DaemonSession session_;
    lib::ClientRequests requests_;
    lib::Subscriptions watches_;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    static fuzz::ScriptedDaemon daemon;
    fuzz::Input input(data, size);
    Library library(daemon);
    while (!input.empty()) library.step(input);
    library.end();
    return 0;
}
