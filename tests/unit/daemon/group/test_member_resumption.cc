// Tests members that resume or join on the basis of outdated information.
#include <assent/causes.h>
#include <gtest/gtest.h>

#include "daemon/group/members/member_service.h"
#include "fake_environment.h"

namespace assent::test {
namespace {

class MemberResumptionTest : public testing::Test, public FakeEnvironment {
  protected:
    void reply(uint64_t, const pb::Reply& reply) override { replies_.push_back(reply); }
    std::vector<pb::Reply> replies_;
};

TEST_F(MemberResumptionTest, MemberThatFollowsTheRingWaitsBeyondItsTimeout) {
    availability_now.can_write = true;
    NullDriver driver;
    MemberService::Options options;
    options.name = "bus";
    options.node = self;
    MemberService service(options, nullptr, cache(), driver, *this, ports());
    pb::Request request;
    request.mutable_join()->set_follows_ring(true);
    request.mutable_join()->mutable_after()->set_index(9);
    request.mutable_join()->mutable_after()->set_epoch(1);
    pb::GroupMember& member = *request.mutable_join()->mutable_member();
    member.set_id(7);
    member.set_join_index(5);
    member.set_is_subscriber(true);
    member.set_timeout_ms(3'000);
    service.handle_request(1, request);
    const auto advance = [&](int64_t seconds) {
        now_us += seconds * 1'000'000;
        service.tick();
        service.flush(Index(1));
    };
    advance(0);
    advance(30);
    ASSERT_TRUE(replies_.empty()) << replies_[0].reason();
    advance(31);
    ASSERT_EQ(replies_.size(), 1u);
    EXPECT_EQ(replies_[0].cause(), ASSENT_CAUSE_MEMBERSHIP_ENDED);
}

TEST_F(MemberResumptionTest, OldJoinReportDoesNotUndoDepartureInTheSameEntry) {
    availability_now.can_write = true;
    master_node = self;
    Roster roster(nullptr);
    const RingMembership ring(roster, *this);
    const Backlogs backlogs({}, roster, cache(), *this, ports());
    MemberKeeper keeper(roster, ring, backlogs, *this, *this);
    const auto decide_next_entry = [&](Index index) {
        keeper.flush(index);
        ASSERT_FALSE(events.empty());
        Entry entry = *other_at(index.value, EntryKind::members);
        entry.data = std::get<event::ProposeMembers>(events.back()).data;
        roster.add(entry);
    };
    ledger = {other_at(1)};
    pb::MemberReport join, loss;
    join.mutable_decided()->set_index(1);
    loss.mutable_decided()->set_index(1);
    pb::GroupMember& member = *join.add_joining();
    member.set_id(7);
    member.set_timeout_ms(3'000);
    keeper.handle_report(NodeId(2), join);
    decide_next_entry(Index(2));
    ASSERT_EQ(roster.table().members_size(), 1);

    // Node 3 sees the loss of node 2 before the master does.
    *loss.add_leaving() = describe_leaving(roster.table().members(0), pb::GroupMember::NODE_LOST);
    keeper.handle_report(NodeId(3), loss);
    decide_next_entry(Index(3));
    EXPECT_EQ(roster.table().members_size(), 0);
}

}  // namespace
}  // namespace assent::test
