// Bug: while corosync restarted on a node, the node held client requests for two seconds, although
// the clients knew other nodes that were accepting writes.
#include "requests_support.h"

namespace assent::test {
namespace {

class RequestWithoutCorosyncTest : public RequestsTest {};

TEST_F(RequestWithoutCorosyncTest, RequestIsRefusedAfterShortGracePeriod) {
    master_ = NodeId();
    availability_.reason = {ReasonCode::no_view};
    availability_.blocked = true;
    request(write());
    wait(Requests::kTickUs);
    EXPECT_TRUE(replies_.empty()) << "the daemon may only just have started";
    wait(100'000);
    EXPECT_EQ(only_reply().code(), pb::NO_MASTER);
}

}  // namespace
}  // namespace assent::test
