// Tests that an application can read its lease page but cannot harm the daemon through it.
#include <gtest/gtest.h>
#include <sys/mman.h>

#include "daemon/assentd/memfd_lease_page.h"

namespace assent {
namespace {

TEST(LeasePage, CannotBeModifiedOrResizedThroughItsDescriptor) {
    MemfdLeasePage page;
    const Fd descriptor = page.take_descriptor();
    EXPECT_NE(::ftruncate(descriptor.get(), 0), 0);
    EXPECT_NE(::ftruncate(descriptor.get(), 1 << 20), 0);
    EXPECT_LT(::pwrite(descriptor.get(), "x", 1, 0), 0);
    EXPECT_EQ(::mmap(nullptr, sizeof(SharedLease), PROT_WRITE, MAP_SHARED, descriptor.get(), 0),
              MAP_FAILED);
}

TEST(LeasePage, ShowsLeaseUntilItIsDestroyed) {
    auto page = std::make_unique<MemfdLeasePage>();
    void* memory = ::mmap(nullptr, sizeof(SharedLease), PROT_READ, MAP_SHARED,
                          page->take_descriptor().get(), 0);
    ASSERT_NE(memory, MAP_FAILED);
    const auto& lease = *static_cast<const SharedLease*>(memory);
    page->publish(1'000, Index(7));
    EXPECT_EQ(lease.expires_us, 1'000);
    EXPECT_EQ(lease.last_write, 7u);
    page.reset();
    EXPECT_EQ(lease.expires_us, 0);
    ::munmap(memory, sizeof(SharedLease));
}

}  // namespace
}  // namespace assent
