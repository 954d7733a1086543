// Turns a failed assertion in RocksDB into an error message and exit status 1. Distributions build
// RocksDB with assertions, and it does not report every damaged file or I/O error as a status.
#pragma once

#include <string>

namespace assent::etcd {

// Covers the creating thread for the scope's lifetime. The first scope installs a handler for
// SIGABRT, which from then on also covers RocksDB's background threads. Any other SIGABRT, such as
// that of systemd's watchdog, still dumps core.
class AbortScope {
  public:
    // After an abort in this thread, the file `marker_path` is created, unless that is empty.
    explicit AbortScope(std::string marker_path = {});
    AbortScope(const AbortScope&) = delete;
    ~AbortScope();

  private:
    const std::string marker_path_;
    const char* const outer_marker_path_;
};

}  // namespace assent::etcd
