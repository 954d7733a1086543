// A fixture for Requests in which the test controls the core, the driver, the peers and the clock.
#pragma once

#include <gtest/gtest.h>

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "daemon/group/requests/requests.h"
#include "fake_environment.h"

namespace assent::test {

inline constexpr NodeId kSelf(1);
inline constexpr Incarnation kIncarnation(71);
inline constexpr int64_t kLimitUs = 5'000'000;
inline constexpr uint64_t kSession = 900;
inline constexpr ClientId kClient{Index(3), 77};

struct ForwardedMessage {
    NodeId to;
    pb::Forwarded f;
    bool urgent = false;
    pb::Request request() const {
        pb::Request r;
        EXPECT_TRUE(r.ParseFromString(f.request()));
        return r;
    }
    pb::Reply reply() const {
        pb::Reply r;
        EXPECT_TRUE(r.ParseFromString(f.reply()));
        return r;
    }
};

class RequestsTest : public testing::Test, public FakeEnvironment, public NullDriver {
  protected:
    // ---- Fakes for the dependencies of Requests
    void run(Event&& e) override { events_.push_back(std::move(e)); }
    bool is_master() const override { return master_ == kSelf; }
    NodeId master() const override { return master_; }
    const WriteAvailability& availability() const override { return availability_; }
    const std::vector<NodeId>& online_nodes() const override { return members_; }
    bool is_application_healthy() const override { return is_application_responsive_; }
    Index applied() const override { return applied_; }
    int64_t raw_us() const override { return now_; }
    using FakeEnvironment::reply;
    void reply(uint64_t session, const pb::Reply& r) override { replies_.emplace_back(session, r); }
    using FakeEnvironment::send;
    void send(uint64_t, uint64_t, const pb::ServerFrame& frame) override {
        wait_notices_.push_back(frame.wait_notice());
    }
    bool forward(NodeId to, std::string bytes) override {
        if (!connected_ || bytes.size() > max_message_bytes_) return false;
        ForwardedMessage s{to, {}};
        EXPECT_TRUE(s.f.ParseFromString(bytes));
        EXPECT_EQ(s.f.group(), "kv");
        sent_.push_back(s);
        return true;
    }
    bool forward_urgent(NodeId to, std::string bytes) override {
        if (!forward(to, std::move(bytes))) return false;
        sent_.back().urgent = true;
        return true;
    }
    bool can_receive_from(NodeId) const override { return can_receive_replies_; }
    bool is_point_query(std::string_view query) const override { return query == "get"; }
    bool is_renewal(std::string_view data) const override { return data == "renew"; }
    Result<WriteTraits> inspect_write(std::string_view data) const override {
        if (data == "bad") return Error{"no such operation"};
        return WriteTraits{.is_renewal = is_renewal(data),
                           .work = data == "expensive" ? Requests::kMaxWorkInFlight / 4 : 0};
    }
    void query(Token token, Index, const std::string& q, uint64_t user_key) override {
        queries_.emplace_back(token.value, q);
        user_keys_.push_back(user_key);
    }
    bool is_running_query(Token) const override { return is_running_query_; }
    Result<void> check_state() const override { return validity_; }
    void look_up_result(Token token, Index i) override { lookups_.emplace_back(token.value, i); }
    void forget(Token token) override { forgotten_.push_back(token.value); }

    static pb::Request write(uint64_t sequence = 1, const std::string& data = "x") {
        pb::Request r;
        r.set_id(500 + sequence);
        r.mutable_client()->set_creation_index(kClient.creation_index.value);
        r.mutable_client()->set_random(kClient.random);
        r.set_sequence(sequence);
        r.set_first_unanswered(1);
        r.mutable_write()->set_data(data);
        return r;
    }
    static pb::Request read_request(pb::ReadLevel level, uint64_t index = 0) {
        pb::Request r;
        r.set_id(600);
        r.mutable_read()->set_query("q");
        r.mutable_read()->set_level(level);
        r.mutable_read()->set_index(index);
        return r;
    }
    static pb::Request outcome() {
        pb::Request r;
        r.set_id(700);
        r.mutable_outcome()->mutable_client()->set_creation_index(kClient.creation_index.value);
        r.mutable_outcome()->mutable_client()->set_random(kClient.random);
        r.mutable_outcome()->set_sequence(4);
        return r;
    }

    void request(pb::Request r, uint64_t session = kSession) {
        uint64_t id = r.id();
        requests_.submit({Origin::Kind::client, session, id}, std::move(r));
    }
    // Submits a request as if another node had forwarded it.
    void submit_from(NodeId peer, uint64_t key, const pb::Request& r,
                     Incarnation incarnation = Incarnation(90), uint64_t user_key = 0) {
        pb::Forwarded f;
        f.set_group("kv");
        f.set_key(key);
        f.set_incarnation(incarnation.value);
        f.set_user_key(user_key);
        r.SerializeToString(f.mutable_request());
        requests_.on_forwarded(peer, f);
    }
    static pb::Forwarded make_reply_to(const ForwardedMessage& to) {
        pb::Forwarded f;
        f.set_key(to.f.key());
        f.set_incarnation(to.f.incarnation());
        return f;
    }
    void peer_replies(const ForwardedMessage& to, pb::Code code, const std::string& reason = "",
                      const std::string& result = "") {
        const pb::Request forwarded = to.request();
        pb::Reply r;
        r.set_id(forwarded.id());
        r.set_code(code);
        r.set_reason(reason);
        r.set_result(result);
        *r.mutable_client() =
            forwarded.has_outcome() ? forwarded.outcome().client() : forwarded.client();
        r.set_sequence(forwarded.has_outcome() ? forwarded.outcome().sequence()
                                               : forwarded.sequence());
        pb::Forwarded f = make_reply_to(to);
        r.SerializeToString(f.mutable_reply());
        requests_.on_forwarded(to.to, f);
    }
    void peer_is_not_master(const ForwardedMessage& to) {
        pb::Forwarded f = make_reply_to(to);
        f.set_not_master(true);
        requests_.on_forwarded(to.to, f);
    }
    void answer(Token token, ResponseKind kind, Index index = Index()) {
        requests_.on_core_response({token, kind, index, index ? Epoch(2) : Epoch(), {}});
    }
    // Returns the contents of an event, or null if it has another type. The fake core receives each
    // write and each read in its own batch.
    template <typename E> static const E* find_contents(const Event& event) {
        const auto* batch = std::get_if<event::ClientRequests>(&event);
        if constexpr (std::is_same_v<E, event::Submit>) {
            return batch && !batch->writes.empty() ? &batch->writes.front() : nullptr;
        } else if constexpr (std::is_same_v<E, event::Read>) {
            return batch && !batch->reads.empty() ? &batch->reads.front() : nullptr;
        } else {
            return std::get_if<E>(&event);
        }
    }
    // Returns the event at `position`, which must have the given type.
    template <typename E> const E& event_at(size_t position) {
        const E* contents = find_contents<E>(events_.at(position));
        if (!contents) throw Failure("another event was expected");
        return *contents;
    }
    template <typename E> const E& last_event() { return event_at<E>(events_.size() - 1); }
    template <typename E> size_t count() const {
        return size_t(std::ranges::count_if(events_, find_contents<E>));
    }
    void apply(Index upto, const std::vector<AppliedResult>& results = {}) {
        applied_ = upto;
        requests_.on_applied(upto, results);
    }
    void wait(int64_t us) {
        now_ += us;
        requests_.tick();
    }
    // Like wait(), but also checks that no client receives a reply before the time has passed.
    void wait_for_timeout(int64_t us) {
        const size_t reply_count = replies_.size();
        wait(us - 1);
        EXPECT_EQ(replies_.size(), reply_count) << "a request has ended before its timeout";
        wait(1);
    }
    void set_master(NodeId n) {
        master_ = n;
        requests_.retry_unrouted();
    }
    // Returns the only reply that has been sent so far.
    const pb::Reply& only_reply() const {
        if (replies_.size() != 1)
            throw Failure("replies: " + std::to_string(replies_.size()) + " instead of one");
        return replies_[0].second;
    }
    static bool reason_contains(const pb::Reply& r, const std::string& text) {
        return r.reason().find(text) != std::string::npos;
    }

    int64_t now_ = 1'000'000;
    NodeId master_ = kSelf;
    Index applied_{10};
    WriteAvailability availability_;
    std::vector<NodeId> members_;
    bool is_application_responsive_ = true;
    bool is_running_query_ = false;
    Result<void> validity_;
    bool connected_ = true;
    bool can_receive_replies_ = true;
    // The size of the largest message that a peer connection accepts.
    size_t max_message_bytes_ = SIZE_MAX;
    std::vector<Event> events_;
    // The replies, each with its session.
    std::vector<std::pair<uint64_t, pb::Reply>> replies_;
    std::vector<pb::Reply> wait_notices_;
    std::vector<ForwardedMessage> sent_;
    std::vector<std::pair<uint64_t, std::string>> queries_;
    std::vector<uint64_t> user_keys_;
    std::vector<std::pair<uint64_t, Index>> lookups_;
    std::vector<uint64_t> forgotten_;
    Requests requests_{{kSelf, kIncarnation, "kv", kLimitUs}, *this, *this, ports()};
};

}  // namespace assent::test
