// Records that the information which this node derives from its state is out of date. Most
// components set these flags, which therefore depend on none of them.
#pragma once

namespace assent::core {

class StaleFlags {
  public:
    // Returns whether the contents of this node's STATUS have changed since it was last sent.
    bool is_status_stale() const { return is_status_stale_; }
    // Returns whether the cached availability must be evaluated again.
    bool is_availability_stale() const { return is_availability_stale_; }

    // Makes StatusSender send a STATUS. Such messages are rate-limited.
    void invalidate_status() { is_status_stale_ = true; }
    // Makes AvailabilityMonitor evaluate the availability at the end of this step.
    void invalidate_availability() { is_availability_stale_ = true; }
    void mark_status_sent() { is_status_stale_ = false; }
    void mark_availability_evaluated() { is_availability_stale_ = false; }

  private:
    bool is_status_stale_ = false;
    bool is_availability_stale_ = false;
};

}  // namespace assent::core
