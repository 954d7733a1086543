// Drives a group whose applications are its subscribers (rule R29). Such a group has no data of its
// own. Its built-in store (assentd/file_stores.h) accepts every write and records only how far the
// ledger has been decided. The directory members delivers the writes, as it does in any group.
#pragma once

#include "daemon/group/built_in/built_in_driver.h"

namespace assent {

class SubscriberDriver final : public BuiltInDriver {
  public:
    using BuiltInDriver::BuiltInDriver;

    // Every write gets a stamp, because subscribers must learn its sender.
    ApplicationTraits traits() const override {
        return {.stamps = ApplicationTraits::Stamps::all, .is_acknowledged_by_subscribers = true};
    }
};

}  // namespace assent
