// What a running command can use: the global options, assentd, and the standard streams.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "admin/assentctl/command.h"
#include "admin/connections/session.h"
#include "common/status/names.h"

namespace assent::ctl {

using admin::Clock, admin::TimePoint, admin::require_done;

class Context {
  public:
    admin::Session session;
    // The configured installation directory of the helper programs.
    std::string libexec_directory;
    // Returns all of standard input, or throws Failure.
    std::function<std::string()> read_input;
    // Prints to standard output at once. Returns false with errno set if that fails.
    std::function<bool(const std::string&)> emit;

    // Declares the global options.
    void declare(Arguments& arguments);
    bool is_json() const { return format_ == "json"; }
    bool should_use_color() const;
    // Returns all of standard input if `argument` is "-", and otherwise `argument`.
    std::string resolve_value(const std::string& argument) const {
        return argument == "-" ? read_input() : argument;
    }

    // These functions return the connection for the session's group, which they create if needed.
    lib::Client& client() { return connection().client; }
    lib::Reactor& reactor() { return connection().reactor; }
    // Changes the session's group, and discards the connection.
    void select_group(const std::string& name);
    // Returns whether assentd has rejected the connection because it lacks the group.
    bool is_group_rejected() const;

    // These functions send one request on the connection, and wait for the reply until the
    // session's deadline. Timeouts and connection errors are reported in the reply's code.
    pb::Reply send(pb::Request request);
    pb::Reply send_write(std::string data);
    pb::Reply send_read(const std::string& query, pb::ReadLevel level = pb::LEVEL_LINEARIZABLE);
    pb::Reply request_status();

    // Returns the names for human-readable output, which are empty if assentd does not report them
    // promptly. The first call sends a request, so it must not occur in a callback of the client.
    const status::Names& names();
    // Returns the ID for a node's name or ID. Throws Failure if the name cannot be resolved.
    uint32_t resolve_node(const std::string& text);

  private:
    struct Connection {
        explicit Connection(const lib::ClientOptions& options) : client(reactor, options) {}
        lib::Reactor reactor;
        lib::Client client;
    };
    Connection& connection();

    std::string format_ = "text";
    std::string color_ = "auto";
    std::unique_ptr<Connection> connection_;
    std::optional<status::Names> names_;
};

// The option --level of the commands that read.
class LevelOption {
  public:
    void declare(Arguments& arguments);
    pb::ReadLevel value() const;

  private:
    std::string name_ = "linearizable";
};

// Declares --min-fencing-number, for the commands that start a new history.
void add_min_fencing_option(Arguments& arguments, uint64_t& number);

// The limit for the input of a command, because assentd accepts no larger frames.
inline constexpr size_t kMaxInputBytes = 2u << 20;

// Reads from `fd` until EOF. Throws Failure with `timed_out` if `deadline` passes, or with
// `bad_data` if the input is larger than `max_bytes`.
std::string read_all(int fd, TimePoint deadline, size_t max_bytes = kMaxInputBytes);

}  // namespace assent::ctl
