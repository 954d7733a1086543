// Tests how writes that ask for a stamp reach the core.
#include "requests_support.h"

namespace assent::test {
namespace {

class RequestStampsTest : public RequestsTest {
  protected:
    int64_t wall_us() const override { return 123; }
    static pb::Request stamped_write() {
        pb::Request request = write();
        request.set_stamp(true);
        return request;
    }
};

TEST_F(RequestStampsTest, StampNamesTheNodeThatReceivedTheWrite) {
    application_traits = kAttachedTraits;
    requests_.submit({Origin::Kind::client, kSession}, stamped_write());
    EXPECT_EQ(last_event<event::Submit>().stamp, (Stamp{123, kSelf}));
    requests_.submit({Origin::Kind::peer, 9}, stamped_write());
    EXPECT_EQ(last_event<event::Submit>().stamp, (Stamp{123, NodeId(9)}));
    requests_.submit({Origin::Kind::client, kSession}, write());
    EXPECT_FALSE(last_event<event::Submit>().stamp);
}

TEST_F(RequestStampsTest, BuiltInApplicationIgnoresTheFlag) {
    request(stamped_write());
    EXPECT_FALSE(last_event<event::Submit>().stamp);
}

}  // namespace
}  // namespace assent::test
