// Tests the requests that the coordinator of a restore refuses or postpones.
#include <gtest/gtest.h>

#include "daemon/group/restore/coordinator.h"
#include "fake_environment.h"

namespace assent::restore {
namespace {

class RestoreCoordinator : public testing::Test {
  protected:
    static constexpr uint64_t kOrigin = 5;

    RestoreCoordinator() {
        environment.view_nodes = {NodeId(1), NodeId(2)};
        event::NodeList list;
        list.nodes = {{NodeId(1)}, {NodeId(2)}};
        coordinator.intercept_event(list);
    }
    pb::Reply request_restore(uint64_t successor, uint64_t index = 9) {
        pb::RestoreRequest request;
        request.set_new_cluster_low(successor);
        request.mutable_snapshot()->set_cluster_low(kOrigin);
        request.mutable_snapshot()->set_index(index);
        return coordinator.handle_request(request, {});
    }

    test::FakeEnvironment environment;
    const Ports ports = environment.ports();
    Replica replica{{}, RecoveredLedger({}, {}, Index())};
    Cohort cohort{{"kv", NodeId(1), {}, {}}, replica, ports};
    Coordinator coordinator{cohort, environment, ports, Incarnation(1)};
};

TEST_F(RestoreCoordinator, RefusesInvalidHeader) {
    for (const pb::Reply& reply : {request_restore(0), request_restore(kOrigin),
                                   request_restore(6, 0), request_restore(6, UINT64_MAX)})
        EXPECT_EQ(reply.code(), pb::BAD_REQUEST);
}

TEST_F(RestoreCoordinator, SecondRestoreWaitsUntilTheFirstIsAbandoned) {
    for (int i = 0; i < 2; ++i) {
        EXPECT_EQ(request_restore(6).reason(), "waiting for node 2");
        environment.now_us += 2'000'000 - 1;
        EXPECT_EQ(request_restore(7).reason(), "waiting for another restore on this node");
    }
    environment.now_us += 1;
    EXPECT_EQ(request_restore(7).reason(), "waiting for node 2");
}

TEST_F(RestoreCoordinator, WaitsBrieflyForAnApplicationThatKnowsTheLeases) {
    EXPECT_EQ(request_restore(6).code(), pb::BUSY);
    pb::RestoreReport report;
    *report.mutable_survey() = to_key({0, 6});
    *report.mutable_current()->mutable_cluster() = to_key({0, kOrigin});
    report.mutable_current()->set_last_index(10);
    for (int seconds = 0; seconds <= 3; ++seconds, environment.now_us += 1'000'000) {
        coordinator.handle_report(NodeId(2), report);
        EXPECT_EQ(request_restore(6).reason() == "waiting for an application to catch up",
                  seconds < 3);
    }
}

TEST_F(RestoreCoordinator, IsCancelledByALaterRestoreOnAnotherNode) {
    EXPECT_EQ(request_restore(6).code(), pb::BUSY);
    pb::RestoreReport report;
    *report.mutable_survey() = *report.mutable_record()->add_retired() = to_key({0, 6});
    coordinator.handle_report(NodeId(2), report);
    EXPECT_EQ(request_restore(6).code(), pb::CANCELLED);
}

}  // namespace
}  // namespace assent::restore
