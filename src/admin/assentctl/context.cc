#include "admin/assentctl/context.h"

#include <assent/causes.h>
#include <fmt/format.h>
#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "admin/assentctl/output/output.h"
#include "admin/host/system.h"

namespace assent::ctl {

void Context::declare(Arguments& arguments) {
    arguments.add_choice("-o,--output", format_, "the output format", {"text", "json"});
    arguments.add_text(
        "-s,--socket SOCKET", session.address,
        "the Unix socket or HOST:PORT of assentd; a comma-separated list is tried in order");
    arguments.add_text(
        "--key-file FILE", session.key_file,
        "the key file for HOST:PORT (default: $ASSENT_KEY or /etc/assent/client.key)");
    arguments
        .add("-g,--group GROUP", "the replication group (default: the only group, or kv)",
             [this](const std::string& name) { select_group(name); })
        .record(session.has_group);
    arguments
        .add_seconds("-t,--timeout SECONDS", session.timeout_s,
                     "the time limit for the entire command, which may be fractional", 0.001, 86400)
        .record(session.has_timeout);
    arguments.add_choice("--color", color_, "when to use color in text output",
                         {"auto", "always", "never"});
}

bool Context::should_use_color() const {
    if (color_ != "auto") return color_ == "always";
    const char* no_color = std::getenv("NO_COLOR");
    const char* terminal = std::getenv("TERM");
    const bool is_dumb_terminal = !terminal || std::strcmp(terminal, "dumb") == 0;
    return ::isatty(STDOUT_FILENO) && !is_dumb_terminal && !(no_color && *no_color);
}

void Context::select_group(const std::string& name) {
    session.group = name;
    connection_.reset();
    names_.reset();
}

bool Context::is_group_rejected() const {
    return connection_ && connection_->client.session.cause() == ASSENT_CAUSE_UNKNOWN_GROUP;
}

pb::Reply Context::send(pb::Request request) {
    if (session.fake_daemon) return session.fake_daemon(request);
    return client().call(std::move(request), session.deadline());
}

pb::Reply Context::send_write(std::string data) {
    return send(lib::make_write_request(std::move(data)));
}

pb::Reply Context::send_read(const std::string& query, pb::ReadLevel level) {
    return send(admin::make_read_request(level, query));
}

pb::Reply Context::request_status() { return send(admin::make_status_request()); }

// The request has its own time limit, because a command also prints names after it has timed out.
const status::Names& Context::names() {
    if (names_) return *names_;
    if (is_json()) return names_.emplace();
    const pb::Request request = admin::make_participants_request();
    const pb::Reply reply = session.fake_daemon
                                ? session.fake_daemon(request)
                                : client().call(request, admin::deadline_after(admin::Seconds(1)));
    return names_.emplace(status::parse_status(reply.json()).value_or(status::Status()).names);
}

uint32_t Context::resolve_node(const std::string& text) {
    uint32_t node = 0;
    if (Arguments::parse_number(text, node)) return node;
    if (!names_ || names_->nodes.empty()) names_ = require_status(request_status()).names;
    if ((node = names_->find(text))) return node;
    status::Nodes known;
    for (const status::Names::Node& entry : names_->nodes) known.push_back(entry.node);
    throw Failure(fmt::format("unknown node \"{}\" (available: {})", text, names_->join(known)),
                  int(ExitCode::usage));
}

Context::Connection& Context::connection() {
    if (!connection_)
        connection_ = std::make_unique<Connection>(session.make_client_options(session.group));
    return *connection_;
}

void LevelOption::declare(Arguments& arguments) {
    arguments.add_choice(
        "--level", name_,
        "linearizable: read the latest data; master-local, local: read the master's or this "
        "node's copy, which may be stale",
        {"linearizable", "master-local", "local"});
}

pb::ReadLevel LevelOption::value() const {
    if (name_ == "local") return pb::LEVEL_LOCAL;
    return name_ == "master-local" ? pb::LEVEL_MASTER_LOCAL : pb::LEVEL_LINEARIZABLE;
}

void add_min_fencing_option(Arguments& arguments, uint64_t& number) {
    arguments.add_number(
        "--min-fencing-number N", number,
        "make all new fencing numbers exceed N; use it if a clock is or was wrong");
}

std::string read_all(int fd, TimePoint deadline, size_t max_bytes) {
    std::string bytes;
    char buffer[65536];
    while (bytes.size() <= max_bytes) {
        if (!admin::wait_for_descriptor(fd, POLLIN, deadline))
            throw Failure("timed out while reading standard input", int(ExitCode::timed_out));
        const ssize_t length = ::read(fd, buffer, sizeof buffer);
        if (length < 0 && (errno == EINTR || errno == EAGAIN)) continue;
        if (length < 0)
            throw Failure(fmt::format("cannot read standard input: {}", std::strerror(errno)));
        if (length == 0) return bytes;
        bytes.append(buffer, size_t(length));
    }
    throw Failure(fmt::format("standard input is larger than the limit of {} bytes", max_bytes),
                  int(ExitCode::bad_data));
}

}  // namespace assent::ctl
