// Fuzzes request routing. Client requests and forwarded requests are interleaved arbitrarily with
// responses from the core, the application and the master. Every request must get exactly one
// reply.
#include <deque>
#include <map>
#include <set>

#include "consensus/core/assert.h"
#include "daemon/group/requests/requests.h"
#include "input.h"
#include "tests/unit/daemon/group/fake_environment.h"

namespace {

using namespace assent;

constexpr NodeId kSelf(1);

class Harness : public test::FakeEnvironment, public test::NullDriver {
  public:
    Harness() {
        for (uint32_t node : {1, 2, 3}) voters.voters.emplace_back().node = NodeId(node);
    }

    // Performs one event that the input selects.
    void step(fuzz::Input& input) {
        const uint8_t selector = input.byte();
        switch (selector % 10) {
            case 0: return client(input.piece());
            case 1: return forwarded(NodeId(2 + selector / 10 % 2), input.piece());
            case 2: return requests_.on_core_response(make_core_response(input));
            case 3: return application(input);
            case 4: return deliver_peer_reply(selector / 10, input.piece());
            case 5: return advance_time(input.byte() * 10'000);
            case 6: master_ = NodeId(selector / 10 % 4); return requests_.retry_unrouted();
            case 7:
                connected_ = !connected_;
                return requests_.retry_forwarded_to(NodeId(2 + selector / 10 % 2));
            case 8:
                availability_.reason = {ReasonCode(input.byte())};
                availability_.can_read = selector / 10 % 2;
                availability_.blocked = availability_.refuses_requests = selector / 20 % 2;
                return;
            case 9:
                applied_ = Index(applied_.value + selector / 10);
                return requests_.on_applied(applied_, {});
        }
    }

    // Lets all remaining requests time out, and checks that each has received its reply.
    void end() {
        for (int i = 0; i < 4 && requests_.has_pending(); ++i) advance_time(700'000'000);
        ASSENT_ASSERT(!requests_.has_pending());
        for (const auto& [origin, count] : replies_due_) ASSENT_ASSERT(count == 0);
    }

  private:
    using Key = std::tuple<Origin::Kind, uint64_t, uint64_t>;

    void run(Event&& e) override { events_.push_back(std::move(e)); }
    using test::FakeEnvironment::reply;
    void reply(uint64_t session, const pb::Reply& r) override {
        record_reply({Origin::Kind::client, session, r.id()});
    }
    bool forward(NodeId to, std::string bytes) override { return on_forward(to, bytes); }
    int64_t raw_us() const override { return now_us_; }
    bool is_master() const override { return master_ == kSelf; }
    NodeId master() const override { return master_; }
    const WriteAvailability& availability() const override { return availability_; }
    const std::vector<NodeId>& online_nodes() const override { return members_; }
    bool is_application_healthy() const override { return availability_.can_read; }
    Index applied() const override { return applied_; }

    // Classifies writes by their length, so that inputs easily reach the relay and the throttle.
    bool is_renewal(std::string_view data) const override { return data.size() % 3 == 1; }
    Result<WriteTraits> inspect_write(std::string_view data) const override {
        if (data == "bad") return Error{"no such operation"};
        return WriteTraits{.is_renewal = is_renewal(data),
                           .work = data.size() % 3 == 2 ? Requests::kMaxWorkInFlight : 0};
    }
    void query(Token token, Index, const std::string&, uint64_t) override {
        asked_.push_back(token.value);
    }
    void look_up_result(Token token, Index) override { asked_.push_back(token.value); }
    void forget(Token token) override { std::erase(asked_, token.value); }

    void client(std::string_view bytes) {
        pb::Request request;
        if (!request.ParseFromArray(bytes.data(), int(bytes.size()))) return;
        request.set_id(++last_);
        const Origin origin{Origin::Kind::client, 900, last_};
        ++replies_due_[{origin.kind, origin.id, origin.request}];
        requests_.submit(origin, std::move(request));
        process_events();
    }

    void forwarded(NodeId from, std::string_view bytes) {
        pb::Forwarded f;
        if (!f.ParseFromArray(bytes.data(), int(bytes.size()))) return;
        pb::Request request;
        // Keys are unique on the forwarding node.
        f.set_key(++last_);
        if (!f.request().empty() && request.ParseFromString(f.request()))
            ++replies_due_[{Origin::Kind::peer, from.value, f.key()}];
        requests_.on_forwarded(from, f);
        process_events();
    }

    // Delivers a reply to the oldest request that was forwarded to another node, if there is one.
    void deliver_peer_reply(bool not_master, std::string_view bytes) {
        if (forwarded_.empty()) return;
        const NodeId from = forwarded_.front().first;
        const pb::Forwarded original = std::move(forwarded_.front().second);
        forwarded_.pop_front();
        pb::Request request;
        pb::Reply reply;
        pb::Forwarded f;
        f.set_key(original.key());
        f.set_incarnation(original.incarnation());
        f.set_not_master(not_master);
        f.set_reply(std::string(bytes));
        // Copy the write id into the reply, because a reply for a different write would be ignored.
        if (request.ParseFromString(original.request()) && request.has_write() &&
            reply.ParseFromString(f.reply())) {
            *reply.mutable_client() = request.client();
            reply.set_sequence(request.sequence());
            f.set_reply(reply.SerializeAsString());
        }
        requests_.on_forwarded(from, f);
        process_events();
    }

    bool on_forward(NodeId to, const std::string& bytes) {
        pb::Forwarded f;
        ASSENT_ASSERT(f.ParseFromString(bytes) && f.group() == "kv");
        if (!f.wait_notice().empty()) return connected_;
        if (f.request().empty()) {
            const Key key{Origin::Kind::peer, to.value, f.key()};
            if (connected_) record_reply(key);
            // The reply was sent or lost. After a loss, a smaller reply may follow.
            replies_due_[key] = 0;
        } else if (connected_) {
            forwarded_.emplace_back(to, std::move(f));
        }
        return connected_;
    }

    void record_reply(const Key& key) {
        const auto it = replies_due_.find(key);
        ASSENT_ASSERT(it != replies_due_.end() && it->second == 1);
        it->second = 0;
    }

    // Returns a response of the core for its oldest pending token.
    Response make_core_response(fuzz::Input& input) {
        const ResponseKind kind = ResponseKind(input.byte() % 11);
        Response a{Token(), kind, Index(input.byte()), Epoch(input.byte()), {}};
        if (tokens_.empty()) return a;
        a.token = *tokens_.begin();
        tokens_.erase(tokens_.begin());
        return a;
    }

    void application(fuzz::Input& input) {
        if (asked_.empty()) return;
        const uint64_t key = asked_.front();
        asked_.pop_front();
        const bool fine = input.byte() & 1;
        const std::string text(input.piece());
        requests_.on_application_response(key,
                                          fine ? Result<std::string>(text)
                                               : Result<std::string>(Error{text}),
                                          applied_);
    }

    void advance_time(int64_t us) {
        now_us_ += us;
        requests_.tick();
        process_events();
    }

    // Simulates the core, which keeps each token until it responds. It responds at once if it is
    // asked to forget a token.
    void process_events() {
        while (!events_.empty()) {
            const Event e = std::move(events_.front());
            events_.pop_front();
            if (const auto* forget = std::get_if<event::AbandonRequest>(&e)) {
                if (tokens_.erase(forget->token))
                    requests_.on_core_response({forget->token, ResponseKind::unknown, {}, {}, {}});
            } else if (const auto* batch = std::get_if<event::ClientRequests>(&e)) {
                for (const event::Submit& write : batch->writes) tokens_.insert(write.token);
                for (const event::Read& read : batch->reads) tokens_.insert(read.token);
            } else if (const auto* outcome = std::get_if<event::QueryOutcome>(&e)) {
                tokens_.insert(outcome->token);
            } else if (const auto* move = std::get_if<event::MoveMaster>(&e)) {
                tokens_.insert(move->token);
            } else if (const auto* bootstrap = std::get_if<event::Bootstrap>(&e)) {
                tokens_.insert(bootstrap->token);
            } else if (const auto* recover = std::get_if<event::Recover>(&e)) {
                tokens_.insert(recover->token);
            }
        }
    }

    int64_t now_us_ = 1'000'000;
    NodeId master_ = kSelf;
    Index applied_{10};
    WriteAvailability availability_;
    bool connected_ = true;
    uint64_t last_ = 0;
    std::map<Key, int> replies_due_;
    std::deque<Event> events_;
    std::set<Token> tokens_;
    std::deque<uint64_t> asked_;
    const std::vector<NodeId> members_{NodeId(3), kSelf, NodeId(2)};
    std::deque<std::pair<NodeId, pb::Forwarded>> forwarded_;
    Requests requests_{{kSelf, Incarnation(71), "kv", 5'000'000}, *this, *this, ports()};
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    Harness harness;
    fuzz::Input input(data, size);
    while (!input.empty()) harness.step(input);
    harness.end();
    return 0;
}
