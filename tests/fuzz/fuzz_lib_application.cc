// Fuzzes libassent's application role with arbitrary messages from the daemon, over several
// sessions. The callbacks must follow the contract in include/assent/assent.h, and the library's
// messages must follow doc/reference/application-protocol.md.
#include <fcntl.h>
#include <sys/stat.h>

#include <map>
#include <set>

#include "client/libassent/application_role.h"
#include "input.h"
#include "scripted_daemon.h"

namespace {

using namespace assent;
using lib::ApplicationRole;

// Records what the daemon has sent in one session, which determines what the library may send.
struct SessionModel {
    struct Save {
        uint64_t chunk = 0, window = 0, sent = 0, acknowledged = 0;
        // True if the daemon reused this id, in which case the save cannot be checked.
        bool is_id_reused = false;
    };
    bool has_hello_reply = false, attach = false;
    // The pending prepare requests, as (index, request id).
    std::multiset<std::pair<uint64_t, uint64_t>> pending_prepares;
    std::multiset<uint64_t> queries, pings, digests;
    std::map<uint64_t, Save> saves;
    std::set<uint64_t> loads;
    uint64_t last_delivered = 0, applied = 0;

    void on_daemon_frame(const pb::ServerFrame& frame) {
        const pb::ToApplication& m = frame.application();
        switch (m.what_case()) {
            case pb::ToApplication::kPrepare:
                for (uint64_t i = 0; i < uint64_t(m.prepare().writes_size()); ++i)
                    pending_prepares.emplace(m.prepare().index() + i,
                                             m.prepare().prepare_token() + i);
                break;
            case pb::ToApplication::kConfirm:
                last_delivered =
                    std::max(last_delivered, m.confirm().index() + m.confirm().prepared_count() +
                                                 uint64_t(m.confirm().writes_size()) - 1);
                break;
            case pb::ToApplication::kCancel:
                last_delivered = std::max(last_delivered, m.cancel().index());
                break;
            case pb::ToApplication::kQuery: queries.insert(m.query().id()); break;
            case pb::ToApplication::kPing: pings.insert(m.ping().id()); break;
            case pb::ToApplication::kDigest: digests.insert(m.digest().index()); break;
            case pb::ToApplication::kSnapshotLoad: loads.insert(m.snapshot_load().id()); break;
            case pb::ToApplication::kSnapshotSave: {
                Save& save = saves[m.snapshot_save().id()];
                save.is_id_reused = save.window != 0;
                save.chunk = std::max(save.chunk, uint64_t(m.snapshot_save().chunk_bytes()));
                save.window =
                    std::max({uint64_t(m.snapshot_save().window_bytes()), save.chunk, uint64_t(1)});
                break;
            }
            case pb::ToApplication::kSnapshotAck: {
                Save& save = saves[m.snapshot_ack().id()];
                save.acknowledged = std::max(save.acknowledged, m.snapshot_ack().bytes());
                break;
            }
            default: break;
        }
    }
    template <typename Set, typename Value> static void once(Set& set, const Value& value) {
        const auto it = set.find(value);
        ASSENT_ASSERT(it != set.end());
        set.erase(it);
    }
    void on_library_message(const pb::FromApplication& m) {
        switch (m.what_case()) {
            case pb::FromApplication::kAccept:
                return once(pending_prepares,
                            std::pair(m.accept().index(), m.accept().prepare_token()));
            case pb::FromApplication::kReject:
                return once(pending_prepares,
                            std::pair(m.reject().index(), m.reject().prepare_token()));
            case pb::FromApplication::kAnswer: return once(queries, m.answer().id());
            case pb::FromApplication::kPong: return once(pings, m.pong().id());
            case pb::FromApplication::kDigest: return once(digests, m.digest().index());
            case pb::FromApplication::kApplied:
                ASSENT_ASSERT(m.applied().index() >= applied &&
                              m.applied().index() <= last_delivered);
                ASSENT_ASSERT(m.applied().durable() <= m.applied().index());
                applied = m.applied().index();
                break;
            case pb::FromApplication::kSnapshotChunk: return chunk(m.snapshot_chunk());
            case pb::FromApplication::kSnapshotEnd:
                ASSENT_ASSERT(saves.count(m.snapshot_end().id()));
                break;
            case pb::FromApplication::kSnapshotAck:
                ASSENT_ASSERT(loads.count(m.snapshot_ack().id()));
                break;
            case pb::FromApplication::kSnapshotLoaded:
                ASSENT_ASSERT(loads.count(m.snapshot_loaded().id()));
                // The loaded snapshot may be older than the previous state.
                applied = 0;
                break;
            default: ASSENT_ASSERT(m.has_detach());
        }
    }
    void chunk(const pb::SnapshotChunk& c) {
        ASSENT_ASSERT(saves.count(c.id()));
        Save& save = saves[c.id()];
        if (save.is_id_reused) return;
        ASSENT_ASSERT(c.offset() == save.sent && !c.data().empty());
        ASSENT_ASSERT(c.data().size() <= std::max<uint64_t>(save.chunk, 1));
        save.sent += c.data().size();
        ASSENT_ASSERT(save.sent - std::min(save.sent, save.acknowledged) <= save.window);
    }
};

// A fake application that records and checks its callbacks.
struct FakeApplication {
    struct Load {
        uint64_t token = 0, index = 0;
    };
    uint64_t delivered = 0;
    uint64_t last_token = 0;
    std::vector<uint64_t> asks, queries, saves;
    std::vector<Load> loads;
    int save_fd = -1;
    // The tokens of snapshot operations.
    std::set<uint64_t> tokens;

    static FakeApplication& of(void* context) { return *static_cast<FakeApplication*>(context); }
    void check_decided_entry(uint64_t index) {
        ASSENT_ASSERT(index > delivered);
        delivered = index;
    }
    void load(uint64_t token, int fd, uint64_t length, uint64_t index) {
        struct stat status {};
        ASSENT_ASSERT(tokens.insert(token).second);
        ASSENT_ASSERT(::fstat(fd, &status) == 0 && uint64_t(status.st_size) == length);
        ASSENT_ASSERT(::lseek(fd, 0, SEEK_CUR) == 0);
        loads.push_back({token, index});
    }
    static assent_model_v1_data_t model() {
        assent_model_v1_data_t m{};
        m.prepare = [](assent_handle_t, const assent_entry_t* e, void* c) {
            ASSENT_ASSERT(e->index > of(c).delivered && e->prepare_token > of(c).last_token);
            of(c).last_token = e->prepare_token;
            of(c).asks.push_back(e->prepare_token);
        };
        m.confirm = [](assent_handle_t, const assent_entry_t* e, void* c) {
            of(c).check_decided_entry(e->index);
        };
        m.cancel = [](assent_handle_t, uint64_t index, const char*, void* c) {
            of(c).check_decided_entry(index);
        };
        m.withdraw = [](assent_handle_t, uint64_t, void*) {};
        m.query = [](assent_handle_t, uint64_t query, const void*, size_t, void* c) {
            of(c).queries.push_back(query);
        };
        m.role = [](assent_handle_t, int, uint64_t, void*) {};
        m.attached = [](assent_handle_t, const assent_application_state_t* s, void*) {
            ASSENT_ASSERT(s->reason && (s->state == ASSENT_ATTACHED || s->exit_code != pb::DONE));
        };
        m.snapshot_save = [](assent_handle_t, uint64_t token, int fd, void* c) {
            ASSENT_ASSERT(of(c).tokens.insert(token).second);
            of(c).saves.push_back(token);
            of(c).save_fd = fd;
        };
        m.snapshot_load = [](assent_handle_t, uint64_t token, int fd, uint64_t length,
                             uint64_t index, const assent_cluster_id_t*,
                             void* c) { of(c).load(token, fd, length, index); };
        m.digest = [](assent_handle_t, uint64_t, void*) {};
        return m;
    }
};

class Library {
  public:
    Library(fuzz::ScriptedDaemon& daemon, uint64_t applied)
        : daemon_(daemon), attached_(model_, reactor_, events_, daemon.path(), "fuzz", "/tmp") {
        events_.owner.context = &application_;
        attach(applied);
    }
    ~Library() { daemon_.close(); }

    void step(fuzz::Input& input) {
        const uint8_t selector = input.byte();
        switch (selector % 16) {
            case 0: return session(selector & 16);
            case 1: return send_from_daemon(fuzz::framed(input.piece()));
            case 2: return send_from_daemon(input.piece());
            case 3:
            case 4:
            case 5:
            case 6:
            case 7: return send_from_daemon(make_valid_message(input));
            case 8: return dispatch(1);
            case 9: return dispatch(SIZE_MAX);
            case 10: daemon_.close(); break;
            case 11:
            case 12:
            case 13: act(selector / 16, input); break;
            case 14: return attach_again(input.byte());
            default: break;
        }
        pump();
    }
    void end() {
        (void)attached_.detach();
        pump();
        dispatch(SIZE_MAX);
    }

  private:
    void pump() {
        reactor_.run_ready();
        attached_.tick(now_);
        attached_.flush();
        daemon_.receive_frames([this](const pb::ClientFrame& frame) { on_library_message(frame); });
    }
    void on_library_message(const pb::ClientFrame& frame) {
        if (!session_model_.has_hello_reply) {
            ASSENT_ASSERT(frame.has_hello() && frame.hello().protocol() == 8);
            session_model_.has_hello_reply = true;
        } else if (!session_model_.attach) {
            ASSENT_ASSERT(frame.has_attach() &&
                          frame.attach().durable() <= frame.attach().applied());
            session_model_.attach = true;
            session_model_.last_delivered =
                std::max(session_model_.last_delivered, frame.attach().applied());
            session_model_.applied = frame.attach().applied();
        } else {
            ASSENT_ASSERT(frame.has_application());
            session_model_.on_library_message(frame.application());
        }
    }
    void dispatch(size_t calls) {
        pump();
        while (calls > 0 && !events_.empty()) {
            const lib::Event event = events_.pop();
            if (event.begin && !event.begin()) continue;
            event.run();
            --calls;
        }
        pump();
    }

    // ---- Actions of the daemon

    // Advances the time until the library reconnects. If `attached` is set, also replies to its
    // Attach request.
    void session(bool attached) {
        pump();
        now_ += std::chrono::seconds(2);
        pump();
        if (!daemon_.accept()) return;
        session_model_ = SessionModel();
        pb::ServerFrame frame;
        frame.mutable_hello()->set_protocol(8);
        send_from_daemon(fuzz::framed(frame.SerializeAsString()));
        if (!attached) return;
        frame.mutable_attach()->set_next(attached_.applied_index() + 1);
        send_from_daemon(fuzz::framed(frame.SerializeAsString()));
    }
    void send_from_daemon(std::string_view bytes) {
        daemon_.send_bytes(bytes, [this](const pb::ServerFrame& frame) {
            session_model_.on_daemon_frame(frame);
        });
        pump();
    }
    static std::string make_valid_message(fuzz::Input& input);

    // ---- Actions of the application

    void attach(uint64_t applied) {
        const assent_cluster_id_t cluster{1, 2};
        if (attached_.attach("jobs", applied, applied ? cluster : assent_cluster_id_t{}, now_) ==
            CS_OK)
            application_.delivered = applied;
    }
    void attach_again(uint64_t applied) {
        if (attached_.is_attach_requested()) ASSENT_ASSERT(attached_.detach() == CS_OK);
        pump();
        attach(applied);
    }
    static uint64_t pick_from(const std::vector<uint64_t>& tokens, uint8_t choice) {
        return tokens.empty() ? choice : tokens[choice % tokens.size()];
    }
    void act(uint8_t selector, fuzz::Input& input) {
        const uint8_t choice = input.byte();
        switch (selector % 8) {
            case 0: (void)attached_.accept(pick_from(application_.asks, choice)); break;
            case 1: (void)attached_.reject(pick_from(application_.asks, choice), "no"); break;
            case 2:
                (void)attached_.applied(application_.delivered, choice, "result", choice % 7);
                break;
            case 3: (void)attached_.applied(choice, input.byte(), nullptr, 0); break;
            case 4:
                (void)attached_.answer(pick_from(application_.queries, choice),
                                       choice & 64 ? "why" : nullptr, "answer", 6);
                break;
            case 5: saved(choice, input); break;
            case 6: loaded(choice, input.byte() & 1); break;
            default: (void)attached_.digest(choice, choice); break;
        }
    }
    void saved(uint8_t choice, fuzz::Input& input) {
        const uint64_t token = pick_from(application_.saves, choice);
        const std::string_view state = input.piece();
        // Only the file of the newest save is certain to be open.
        const bool newest = !application_.saves.empty() && token == application_.saves.back();
        const int fd = newest ? std::exchange(application_.save_fd, -1) : -1;
        if (fd >= 0)
            ASSENT_ASSERT(::write(fd, state.data(), state.size()) == ssize_t(state.size()));
        (void)attached_.snapshot_saved(token, choice, choice & 64 ? "why" : nullptr);
    }
    void loaded(uint8_t choice, bool failed) {
        if (application_.loads.empty()) return;
        const FakeApplication::Load load = application_.loads[choice % application_.loads.size()];
        if (attached_.snapshot_loaded(load.token, failed ? "why" : nullptr, now_) == CS_OK &&
            !failed)
            application_.delivered = load.index;
    }

    fuzz::ScriptedDaemon& daemon_;
    const assent_model_v1_data_t model_ = FakeApplication::model();
    lib::Reactor reactor_;
    lib::Events events_;
    FakeApplication application_;
    SessionModel session_model_;
    lib::Time now_ = lib::Clock::now();
    ApplicationRole attached_;
};

std::string Library::make_valid_message(fuzz::Input& input) {
    pb::ServerFrame frame;
    pb::ToApplication& m = *frame.mutable_application();
    const uint8_t selector = input.byte();
    const uint64_t number = input.byte();
    const auto text = [&] { return std::string(input.piece()); };
    switch (selector % 16) {
        case 0: m.mutable_joined()->set_cluster_high(number); break;
        case 1:
            m.mutable_prepare()->set_index(number);
            m.mutable_prepare()->set_prepare_token(input.byte());
            m.mutable_prepare()->add_writes()->set_data(text());
            break;
        case 2:
        case 3:
            m.mutable_confirm()->set_index(number);
            m.mutable_confirm()->add_writes()->set_data(text());
            break;
        case 4: m.mutable_cancel()->set_index(number); break;
        case 5: m.mutable_withdraw()->set_from(number); break;
        case 6:
            m.mutable_query()->set_id(number);
            m.mutable_query()->set_data(text());
            break;
        case 7: m.mutable_role()->set_master(number & 1); break;
        case 8: m.mutable_ping()->set_id(number); break;
        case 9:
            m.mutable_snapshot_save()->set_id(number);
            m.mutable_snapshot_save()->set_chunk_bytes(input.byte());
            m.mutable_snapshot_save()->set_window_bytes(input.byte());
            break;
        case 10:
            m.mutable_snapshot_load()->set_id(number);
            m.mutable_snapshot_load()->set_index(input.byte());
            m.mutable_snapshot_load()->set_bytes(input.byte());
            break;
        case 11:
            m.mutable_snapshot_chunk()->set_id(number);
            m.mutable_snapshot_chunk()->set_offset(input.byte());
            m.mutable_snapshot_chunk()->set_data(text());
            break;
        case 12:
            m.mutable_snapshot_end()->set_id(number);
            m.mutable_snapshot_end()->set_code(selector & 16 ? pb::OTHER_ERROR : pb::DONE);
            break;
        case 13:
            m.mutable_snapshot_ack()->set_id(number);
            m.mutable_snapshot_ack()->set_bytes(input.byte());
            break;
        case 14:
            if (selector & 16)
                m.mutable_digest()->set_index(number);
            else
                m.mutable_snapshot_abort()->set_id(number);
            break;
        default: m.mutable_detach()->set_code(selector & 16 ? pb::BUSY : pb::BAD_REQUEST); break;
    }
    return fuzz::framed(frame.SerializeAsString());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    static fuzz::ScriptedDaemon daemon;
    fuzz::Input input(data, size);
    Library library(daemon, input.byte() % 4);
    while (!input.empty()) library.step(input);
    library.end();
    return 0;
}
