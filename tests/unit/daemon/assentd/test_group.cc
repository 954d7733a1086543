// Tests a LocalGroup with an attached application, a simulated peer and an in-memory disk.
// corosync is not used.
#include "daemon/assentd/local_group.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <future>

#include "tests/support/memory_env.h"
#include "tests/unit/common/base/run_loop.h"
#include "tests/unit/daemon/group/fake_environment.h"

namespace assent {
namespace {

constexpr uint64_t kSession = 5;

// An in-memory disk whose reads can be blocked by the test.
class BlockingReadEnv : public ledger::FaultEnv {
  public:
    // If valid, every read waits for this future.
    std::shared_future<void> ready;

    Result<std::unique_ptr<ledger::File>> open(const std::string& path, Access access) override {
        auto file = FaultEnv::open(path, access);
        if (!file) return file;
        return std::unique_ptr<ledger::File>(std::make_unique<Slow>(*this, std::move(*file)));
    }

  private:
    struct Slow : ledger::File {
        Slow(BlockingReadEnv& disk, std::unique_ptr<ledger::File> file)
            : disk(disk), file(std::move(file)) {}
        Result<size_t> read_at(uint64_t offset, char* to, size_t size) override {
            if (disk.ready.valid()) disk.ready.wait();
            return file->read_at(offset, to, size);
        }
        Result<void> write_at(uint64_t offset, std::string_view bytes) override {
            return file->write_at(offset, bytes);
        }
        Result<void> sync() override { return file->sync(); }
        Result<uint64_t> size() override { return file->size(); }
        Result<void> drop_cache() override { return file->drop_cache(); }

        BlockingReadEnv& disk;
        std::unique_ptr<ledger::File> file;
    };
};

class LocalGroupTest : public testing::Test, public test::FakeEnvironment {
  protected:
    Loop loop_;
    SharedRing ring_;
    Corosync corosync_{loop_, {}};  // Never started.
    BlockingReadEnv env_;
    struct NoArbiters : ports::Arbiters {
        void set_addresses(const std::vector<std::string>&) override {}
        void send_request(const ClusterId&, const OutgoingArbiterRequest&) override {}
    } arbiters_;
    std::unique_ptr<LocalGroup> local_group_;
    Group* group_ = nullptr;
    std::vector<pb::ToApplication::Role> roles_;
    std::vector<Message> sent_;  // Messages sent to peers.
    std::vector<pb::Reply> replies_;
    std::vector<pb::Forwarded> forwarded_;
    uint64_t digest_index_ = 0;

    using test::FakeEnvironment::send;
    void send(const std::vector<NodeId>&, std::string bytes) override {
        sent_.push_back(std::move(wire::decode_message(bytes)->message));
    }
    bool forward(NodeId, std::string bytes) override {
        return forwarded_.emplace_back().ParseFromString(bytes);
    }
    void send(uint64_t session, pb::ToApplication&& message) override {
        EXPECT_EQ(session, kSession);
        if (message.has_role()) roles_.push_back(message.role());
        if (message.has_digest()) digest_index_ = message.digest().index();
    }
    void reply(uint64_t, const pb::Reply& reply) override { replies_.push_back(reply); }
    void close(uint64_t, pb::Code, const std::string& reason) override { FAIL() << reason; }

    void TearDown() override { local_group_->stop(corosync_); }
    void open(const std::string& user) {
        if (local_group_) local_group_->stop(corosync_);
        local_group_.reset();
        LocalGroupOptions options;
        options.name = "jobs";
        options.state_dir = "/nonexistent/jobs";
        options.application = ApplicationKind::attached;
        options.user = user;
        options.digest_every = 1;
        options.node = NodeId(1);
        options.ledger_segment_bytes = 64 << 10;
        local_group_ = std::make_unique<LocalGroup>(loop_, env_, options);
        local_group_->start(corosync_, ring_, *this, *this, arbiters_);
        group_ = &**local_group_;
    }
    void SetUp() override {
        open("");
        pb::AttachReply reply;
        pb::Attach attach;
        attach.set_version(7);
        attach.set_digests(true);
        group_->on_attach({kSession, 1, "the application"}, attach, reply);
        ASSERT_EQ(reply.code(), pb::DONE) << reply.reason();
        group_->on_attached(kSession);
    }
    void heartbeat(uint32_t from, uint64_t epoch) {
        receive(from, Heartbeat{Epoch(epoch), 1, Position(), {}});
    }
    void receive(uint32_t from, Message message) {
        wire::Envelope e;
        e.group = "jobs";
        e.header.cluster = {7, 7};
        e.header.from = NodeId(from);
        e.header.ledger = LedgerId(100 + from);
        e.header.incarnation = Incarnation(500 + from);
        e.message = std::move(message);
        group_->on_message(std::move(e), false);
    }
};

// Both events are handled in one batch, so the master stays the same and only its epoch changes.
TEST_F(LocalGroupTest, ReportsRoleWhenSameMasterHasHigherEpoch) {
    loop_.defer([this] { heartbeat(2, 3); });
    test::run_until(loop_, [this] { return !roles_.empty() && roles_.back().epoch() == 3; });
    roles_.clear();
    loop_.defer([this] {
        heartbeat(2, 4);
        heartbeat(2, 5);
    });
    test::run_until(loop_, [this] { return !roles_.empty() && roles_.back().epoch() == 5; });
    EXPECT_EQ(roles_.size(), 1u);
    EXPECT_FALSE(roles_.back().master());
}

// Regression test: a master that blocked on its disk while another node caught up lost its role,
// and so did its successor.
TEST_F(LocalGroupTest, StaysResponsiveWhileLedgerIsReadForPeer) {
    const auto sent = [this]<typename M>(const M*) {
        return std::any_of(sent_.begin(), sent_.end(),
                           [](const Message& m) { return std::holds_alternative<M>(m); });
    };
    const std::vector nodes{NodeId(1), NodeId(2), NodeId(3)};
    group_->on_event(event::View{RingId{NodeId(1), 4}, nodes, nodes});
    group_->on_connections({NodeId(2), NodeId(3)});
    auto entry = std::make_shared<Entry>();
    entry->index = Index(1);
    entry->epoch = Epoch(3);
    entry->kind = EntryKind::epoch;
    // The ledger keeps its last block in memory, so only a longer ledger is read from the disk.
    auto write = std::make_shared<Entry>(*entry);
    write->index = Index(2);
    write->kind = EntryKind::write;
    write->data.assign(16 << 10, 'x');
    receive(2, Propose{Epoch(3), Position(), {entry, write}, Index(2), {}});
    test::run_until(loop_, [this] {
        // The ACK that accompanies a heartbeat response does not use CPG, which this test lacks.
        heartbeat(2, 3);
        return std::any_of(sent_.begin(), sent_.end(), [](const Message& m) {
            const auto* ack = std::get_if<Ack>(&m);
            return ack && ack->durable >= Index(2);
        });
    });

    std::promise<void> disk;
    env_.ready = disk.get_future().share();
    Fetch fetch;
    fetch.epoch = Epoch(3);
    fetch.id = 1;
    receive(3, fetch);
    sent_.clear();
    heartbeat(2, 3);
    test::run_until(loop_, [&] { return sent(static_cast<HeartbeatResponse*>(nullptr)); });
    EXPECT_FALSE(sent(static_cast<Entries*>(nullptr)));
    disk.set_value();
    test::run_until(loop_, [&] { return sent(static_cast<Entries*>(nullptr)); });
}

// Regression test: the last node waited two seconds for a successor that could not exist, which
// made corosync lose its quorum device.
TEST_F(LocalGroupTest, LastNodeLeavesImmediately) {
    group_->on_event(event::NodeList{{{NodeId(1), 1}}});
    group_->on_event(event::View{RingId{NodeId(1), 4}, {NodeId(1)}, {NodeId(1)}});
    group_->on_event(event::Quorum{true});
    test::run_until(loop_, [this] { return !roles_.empty() && roles_.back().master(); });
    bool left = false;
    group_->leave([&left] { left = true; });
    EXPECT_TRUE(left);
}

TEST_F(LocalGroupTest, DigestNamesItsComparisonAndTheVersionOfTheApplication) {
    group_->on_event(event::NodeList{{{NodeId(1), 1}}});
    group_->on_event(event::View{RingId{NodeId(1), 4}, {NodeId(1)}, {NodeId(1)}});
    group_->on_event(event::Quorum{true});
    group_->on_connections({NodeId(2)});
    test::run_until(loop_, [this] { return digest_index_ != 0; });
    // The node also forwards periodic reports, so the relevant messages are not always the last.
    const auto request = std::ranges::find(forwarded_, digest_index_, &pb::Forwarded::compare_at);
    ASSERT_NE(request, forwarded_.end());
    const uint64_t id = request->comparison_id();
    EXPECT_NE(id, 0u);
    pb::FromApplication response;
    response.mutable_digest()->set_index(digest_index_);
    group_->on_application_message(kSession, std::move(response));
    const auto find_digests = [this] {
        return std::ranges::find_if(forwarded_, &pb::Forwarded::digests_size);
    };
    test::run_until(loop_, [&] { return find_digests() != forwarded_.end(); });
    const pb::Forwarded& sent = *find_digests();
    ASSERT_EQ(sent.digests_size(), 1);
    EXPECT_EQ(sent.digests(0).comparison_id(), id);
    EXPECT_EQ(sent.digests(0).version(), 7u);
}

TEST_F(LocalGroupTest, RepliesImmediatelyToRequestsThatNeedOnlyLocalState) {
    pb::Request status, members, identity;
    status.mutable_status();
    members.mutable_participants();
    identity.mutable_identity();
    for (pb::Request* r : {&status, &members, &identity}) group_->on_request(7, std::move(*r));
    ASSERT_EQ(replies_.size(), 3u);
    EXPECT_NE(replies_[0].json().find("\"can_write\":false"), std::string::npos)
        << replies_[0].json();
    EXPECT_EQ(replies_[1].json().find("can_write"), std::string::npos);
    EXPECT_NE(replies_[2].client().random(), 0u);
}

TEST_F(LocalGroupTest, OnlyPermittedUsersCanAttach) {
    EXPECT_TRUE(local_group_->check_application_user(0));
    EXPECT_TRUE(local_group_->check_application_user(::geteuid()))
        << "the default is the daemon's user";
    EXPECT_FALSE(local_group_->check_application_user(::geteuid() + 1));
    open("nobody");
    EXPECT_NE(local_group_->check_application_user(4711).error().find("nobody"), std::string::npos);
    EXPECT_TRUE(local_group_->check_application_user(65534));
}

}  // namespace
}  // namespace assent
