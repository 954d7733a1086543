// Passes the log messages of a replica to the author's callback or to standard error.
#pragma once

#include <assent/machine.h>
#include <fmt/format.h>
#include <syslog.h>

#include <cstdio>
#include <string>

namespace assent::machine {

class Logger {
  public:
    Logger(const assent_replica_options_t& options, void* object)
        : group_(options.group), callback_(options.log), object_(object) {}

    // `priority` is a priority of syslog(3).
    template <typename... Args>
    void write(int priority, fmt::format_string<Args...> format, Args&&... args) const {
        const std::string message =
            fmt::format("group {}: {}", group_, fmt::format(format, std::forward<Args>(args)...));
        if (callback_) return callback_(object_, priority, message.c_str());
        std::fprintf(stderr, "assent: %s\n", message.c_str());
    }

  private:
    const std::string group_;
    void (*const callback_)(void*, int, const char*);
    void* const object_;
};

}  // namespace assent::machine
