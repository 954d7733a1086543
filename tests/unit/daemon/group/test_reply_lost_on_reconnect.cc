// Bug: after a switch failure, each node detects the loss of its own outgoing connection
// separately. The master received a request over a new connection but replied over its old, dead
// one, so the client waited until its timeout.
#include "requests_support.h"

namespace assent::test {
namespace {

class ForwardingReconnectTest : public RequestsTest {};

TEST_F(ForwardingReconnectTest, ReconnectOfMasterAnswersForwardedWriteWithUnknown) {
    master_ = NodeId(2);
    request(write());
    ASSERT_EQ(sent_.size(), 1u);
    requests_.retry_forwarded_to(NodeId(3));
    EXPECT_TRUE(replies_.empty());
    requests_.retry_forwarded_to(NodeId(2));
    EXPECT_EQ(only_reply().code(), pb::UNKNOWN) << "UNKNOWN makes the client resend the write";
}

}  // namespace
}  // namespace assent::test
