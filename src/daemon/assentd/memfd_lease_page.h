// The daemon's side of a lease page: a sealed memfd that only this process can modify.
#pragma once

#include "common/base/fd.h"
#include "common/base/lease_page.h"
#include "daemon/group/ports.h"

namespace assent {

class MemfdLeasePage final : public ports::LeasePage {
  public:
    // Creates a page without a lease. Throws Failure if the kernel refuses.
    MemfdLeasePage();
    // Ends the lease.
    ~MemfdLeasePage() override;
    MemfdLeasePage(const MemfdLeasePage&) = delete;
    MemfdLeasePage& operator=(const MemfdLeasePage&) = delete;

    // Returns the descriptor for the application. Call it only once.
    Fd take_descriptor() { return std::move(descriptor_); }

    void publish(int64_t expires_us, Index last_write) override;
    void clear() override;

  private:
    Fd descriptor_;
    SharedLease* lease_ = nullptr;
};

}  // namespace assent
