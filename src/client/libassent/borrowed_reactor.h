// Lets the state machine runtime add its own events to the descriptor of a handle. Wrapping that
// descriptor in another epoll set would slow down every request.
#pragma once

#include <memory>

#include "assent/assent.h"
#include "client/libassent/reactor.h"

namespace assent::lib {

struct BorrowedReactor {
    // Provides the descriptor of assent_fd_get(). Only the borrower uses its timer and its eventfd.
    std::shared_ptr<Reactor> reactor;
    // A descriptor that is readable only if assent_dispatch() has work to do.
    int dispatch_fd = -1;
};

// Takes over the outer reactor of an open handle, which must not be used for blocking calls
// afterwards. Both descriptors stay open while the result exists, even if the handle is finalized.
BorrowedReactor borrow_reactor(assent_handle_t handle);

}  // namespace assent::lib
