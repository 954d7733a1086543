// The daemon's side of a progress page: a memfd of a fixed size that the application writes.
#pragma once

#include "common/base/fd.h"
#include "daemon/group/ports.h"

namespace assent {

class MemfdProgressPage final : public ports::ProgressPage {
  public:
    // Creates an empty page. Throws Failure if the kernel refuses.
    MemfdProgressPage();

    // Returns the descriptor for the application. Call it only once.
    Fd take_descriptor() { return std::move(shared_descriptor_); }
    ports::ApplicationStep read() const override;

  private:
    Fd descriptor_;
    Fd shared_descriptor_;
};

}  // namespace assent
