// The interface for one connection to the system under test. kv_target.cc implements it for assent.
// The top-level bench/ directory implements it for the systems that assent is compared with.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "client/libassent/reactor.h"
#include "common/base/failure.h"
#include "options.h"

namespace assent::bench {

class Target {
  public:
    // Receives the result of a request: pb::DONE, or an error code of proto/client.proto and a
    // message.
    using Done = std::function<void(int code, const std::string& reason)>;

    virtual ~Target() = default;
    // Blocks until the connection is established. Throws Failure if that does not happen by the
    // given time.
    virtual void connect(lib::Time deadline) = 0;
    // Returns true if the connection is established and has room for another request.
    virtual bool can_submit() const = 0;
    virtual void put(const std::string& key, std::string value, Done done) = 0;
    virtual void get(const std::string& key, Done done) = 0;
    // NOLINTNEXTLINE(performance-unnecessary-value-param): overrides keep the callback.
    virtual void del(const std::string&, Done) {
        throw Failure("this target does not support the 'del' operation");
    }
    // Returns the number of requests in flight.
    virtual size_t outstanding() const = 0;
    // Returns how many times the connection has been established, including the first time.
    virtual uint64_t connect_count() const = 0;
    // Returns true if pending requests must complete before the connection is closed.
    virtual bool should_drain() const { return false; }

    // The load generator calls tick() to run expired timers, and then flush() to send buffered data
    // without blocking. next_tick() returns the time of the next timer. Incoming data is handled
    // through the reactor.
    virtual void tick(lib::Time now) = 0;
    virtual void flush(lib::Time now) = 0;
    virtual lib::Time next_tick() const = 0;
};

using MakeTarget = std::function<std::unique_ptr<Target>(lib::Reactor&, const std::string& address,
                                                         const BenchOptions&)>;

}  // namespace assent::bench
