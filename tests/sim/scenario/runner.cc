// Usage: scenario_test [DIR|FILE...] [--rewrite]
//
// Runs scenario files, by default those in $ASSENT_SOURCE/tests/sim/scenario. Each line that is not
// a comment and is not indented is a command. The lines below it, indented by two spaces, are the
// expected log lines and responses. Any other output is a failure. --rewrite replaces the expected
// output with the actual output, for review. All delays are fixed, so the output is deterministic.
//
// Commands:
// - nodes N [KEY=VALUE...]: creates a cluster. The keys are heartbeat_ms, timeout_ms,
//   detect_ms (the time that corosync needs to detect a lost host), votes=1,1,0, attached=1,
//   quiet=1 and large_bytes=N,M (entries above N bytes prefer peer connections, and entries above M
//   never use CPG).
// - boot [NODE...]: starts the host, corosync and the daemon, by default on all nodes.
// - ready: boots all nodes, runs for one second and discards the output.
// - kill NODE, poweroff NODE: kills the daemon or powers off the host.
// - copy NODE, back NODE: backs up the node's disks, or powers it off and restores them.
// - corosync stop|start NODE: kills or starts corosync.
// - hang NODE, go NODE: pauses or resumes the daemon.
// - app hang|go NODE: pauses or resumes the application.
// - app reject|take NODE: makes the application reject all writes, or accept them again.
// - app restart NODE: restarts the application from its durable state.
// - split N... / N..., heal: partitions or repairs the network.
// - view N... ring REP.SEQ: forms this ring immediately, regardless of connectivity.
// - quorum NODE yes|no: reports a quorum state to the node.
// - drop cpg A B, restore cpg A B: drops or restores CPG messages from A to B (0 means any node).
// - repeat on|off: delivers every CPG message twice.
// - cut A B, fix A B: cuts or repairs the peer connections between two nodes.
// - disk NODE FACTOR: multiplies the duration of the node's syncs.
// - submit NODE CLIENT SEQUENCE KEY=VALUE: writes a key.
// - ask NODE CLIENT SEQUENCE: requests the outcome of a write.
// - read NODE KEY: performs a linearizable read.
// - move NODE [TARGET]: requests a handover.
// - found NODE [force]: requests a bootstrap.
// - run MILLISECONDS: advances virtual time.
// - show [NODE...]: prints the state of the nodes.
#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <sstream>

#include "common/codec/kv_requests.h"
#include "consensus/core/text.h"
#include "daemon/group/status/descriptions.h"
#include "tests/sim/world.h"

namespace assent::sim {
namespace {

// The names of the responses, in the order of ResponseKind.
constexpr const char* kResponseNames[] = {
    "confirmed",       "cancelled",      "unknown",     "not_master",  "busy",
    "read_ready",      "done",           "refused",     "needs_force", "no_links",
    "sequence_reused", "client_expired", "no_majority", "out_of_order"};
static_assert(std::size(kResponseNames) == size_t(ResponseKind::out_of_order) + 1);
constexpr const char* kRoles[] = {"follower", "candidate", "master"};

// Uses fixed delays, so that a scenario always produces the same output.
Setup fixed_setup(uint32_t create_cluster) {
    Setup s;
    s.nodes = create_cluster;
    s.clock_ppm = 0;
    s.cpg = {{1'000, 1'000}, {1'000, 1'000},     {1'000, 1'000},
             {2'000, 2'000}, {100'000, 100'000}, {50'000, 50'000}};
    s.peer_network = {{1'000, 1'000}, {2'000, 2'000}, {100'000, 100'000}, {500, 500}};
    s.disk = {2'000, 2'000};
    s.app = {1'000, 1'000};
    s.process = {10, 10};
    s.read = {100, 100};
    return s;
}

NodeId node_of(const std::string& word) {
    char* end = nullptr;
    unsigned long n = std::strtoul(word.c_str(), &end, 10);
    if (word.empty() || *end || n > 7) throw std::runtime_error("invalid node number: " + word);
    return NodeId(uint32_t(n));
}

class Scenario {
  public:
    // Executes one command and returns its output.
    std::vector<std::string> command(const std::string& line) {
        output_.clear();
        std::istringstream in(line);
        std::vector<std::string> arguments;
        for (std::string w; in >> w;) arguments.push_back(w);
        std::string verb = arguments.front();
        arguments.erase(arguments.begin());
        if (verb != "nodes" && !world_)
            throw std::runtime_error("the first command must be 'nodes'");
        if (!(verb == "nodes"
                  ? create_cluster(arguments)
                  : run_fault_command(verb, arguments) || run_network_command(verb, arguments) ||
                        run_client_command(verb, arguments))) {
            throw std::runtime_error("unknown command: " + line);
        }
        if (world_->has_failed()) output_.push_back("BROKEN " + world_->description());
        return output_;
    }

  private:
    std::string argument(const std::vector<std::string>& arguments, size_t i) const {
        if (i >= arguments.size()) throw std::runtime_error("missing argument");
        return arguments[i];
    }

    bool create_cluster(const std::vector<std::string>& arguments) {
        Setup s = fixed_setup(uint32_t(node_of(argument(arguments, 0)).value));
        for (size_t i = 1; i < arguments.size(); ++i) {
            size_t equals = arguments[i].find('=');
            std::string key = arguments[i].substr(0, equals);
            std::string value = equals == std::string::npos ? "" : arguments[i].substr(equals + 1);
            if (key == "heartbeat_ms")
                s.options.heartbeat_us = std::stol(value) * 1000;
            else if (key == "timeout_ms")
                s.options.master_timeout_us = std::stol(value) * 1000;
            else if (key == "detect_ms")
                s.cpg.detect = {std::stol(value) * 1000, std::stol(value) * 1000};
            else if (key == "large_bytes") {
                s.transport.cpg_inline_entry_bytes = std::stoul(value);
                s.transport.cpg_max_entry_bytes = std::stoul(value.substr(value.find(',') + 1));
            } else if (key == "attached")
                s.options.auto_accept = false;
            else if (key == "quiet")
                quiet_ = true;
            else if (key == "votes") {
                std::istringstream list(value);
                for (std::string vote; std::getline(list, vote, ',');)
                    s.votes.push_back(uint32_t(std::stoul(vote)));
                s.votes.resize(s.nodes, 1);
            } else
                throw std::runtime_error("unknown key: " + key);
        }
        world_ = std::make_unique<World>(s);
        world_->on_log_line = [this](const std::string& line) {
            if (!quiet_) output_.push_back(line);
        };
        world_->on_response = [this](Node& node, const Response& response) {
            record_response(node, response);
        };
        return true;
    }

    bool run_fault_command(const std::string& verb, const std::vector<std::string>& arguments) {
        if (verb == "boot") {
            for (NodeId n : selected_nodes(arguments)) world_->boot(n);
        } else if (verb == "ready") {
            for (NodeId n : selected_nodes({})) world_->boot(n);
            world_->run(world_->schedule().now() + 1'000'000);
            output_.clear();
        } else if (verb == "kill") {
            world_->node(node_of(argument(arguments, 0))).stop();
        } else if (verb == "poweroff") {
            world_->power_off(node_of(argument(arguments, 0)));
        } else if (verb == "copy") {
            const NodeId n = node_of(argument(arguments, 0));
            copies_[n] = world_->node(n).copy();
        } else if (verb == "back") {
            const NodeId n = node_of(argument(arguments, 0));
            world_->power_off(n);
            world_->node(n).restore(copies_.at(n));
        } else if (verb == "corosync") {
            NodeId n = node_of(argument(arguments, 1));
            if (argument(arguments, 0) == "stop")
                world_->crash_corosync(n);
            else
                world_->start_corosync(n);
        } else if (verb == "hang") {
            world_->node(node_of(argument(arguments, 0))).pause(int64_t(1) << 50);
        } else if (verb == "go") {
            world_->node(node_of(argument(arguments, 0))).resume();
        } else if (verb == "app") {
            run_application_command(argument(arguments, 0),
                                    world_->node(node_of(argument(arguments, 1))));
        } else if (verb == "disk") {
            world_->node(node_of(argument(arguments, 0)))
                .disk()
                .slow_down(std::stoul(argument(arguments, 1)));
        } else if (verb == "run") {
            world_->run(world_->schedule().now() + std::stol(argument(arguments, 0)) * 1000);
        } else {
            return false;
        }
        return true;
    }

    void run_application_command(const std::string& action, Node& node) {
        if (action == "reject" || action == "take") {
            node.set_application_rejecting(action == "reject");
        } else if (action == "restart") {
            node.restart_application();
        } else {
            node.hang_application(action == "hang");
            node.enqueue(event::ApplicationStateChanged{action == "hang" ? AppState::hung
                                                                         : AppState::healthy});
        }
    }

    bool run_network_command(const std::string& verb, const std::vector<std::string>& arguments) {
        if (verb == "split") {
            std::vector<uint32_t> component(world_->size() + 1, 99);
            uint32_t part = 0;
            for (const std::string& w : arguments) {
                if (w == "/")
                    ++part;
                else
                    component.at(node_of(w).value) = part;
            }
            world_->split(component);
        } else if (verb == "heal") {
            world_->heal();
        } else if (verb == "view") {
            auto ring = std::find(arguments.begin(), arguments.end(), "ring");
            std::vector<NodeId> members;
            for (auto w = arguments.begin(); w != ring; ++w) members.push_back(node_of(*w));
            std::string id = ring == arguments.end() ? "" : *(ring + 1);
            world_->cpg().form_ring(members, RingId{node_of(id.substr(0, id.find('.'))),
                                                    std::stoul(id.substr(id.find('.') + 1))});
        } else if (verb == "quorum") {
            world_->cpg().notify_quorum(node_of(argument(arguments, 0)),
                                        argument(arguments, 1) == "yes");
        } else if (verb == "drop" || verb == "restore") {
            world_->cpg().drop(node_of(argument(arguments, 1)), node_of(argument(arguments, 2)),
                               verb == "drop");
        } else if (verb == "repeat") {
            world_->cpg().set_noise(0, argument(arguments, 0) == "on" ? 1000 : 0);
        } else if (verb == "cut" || verb == "fix") {
            NodeId a = node_of(argument(arguments, 0));
            NodeId b = node_of(argument(arguments, 1));
            world_->peer_network().set_reachable(a, b, verb == "fix");
            world_->peer_network().set_reachable(b, a, verb == "fix");
        } else {
            return false;
        }
        return true;
    }

    bool run_client_command(const std::string& verb, const std::vector<std::string>& arguments) {
        if (verb == "show") {
            for (NodeId n : selected_nodes(arguments)) show(n);
            return true;
        }
        bool known = verb == "submit" || verb == "ask" || verb == "read" || verb == "move" ||
                     verb == "found";
        if (!known) return false;
        Node& node = world_->node(node_of(argument(arguments, 0)));
        if (!node.is_running()) {
            output_.push_back("node " + arguments[0] + " is off");
            return true;
        }
        Token token(++tokens_);
        std::string line;
        for (const std::string& w : arguments) line += " " + w;
        requests_[token.value] = verb + line;
        ClientId client{Index(),
                        verb == "submit" || verb == "ask" ? std::stoul(argument(arguments, 1)) : 0};
        if (verb == "submit") {
            const std::string put = argument(arguments, 3);  // KEY=VALUE
            const size_t equals = std::min(put.find('='), put.size() - 1);
            std::string data = kv::encode_put(put.substr(0, equals), put.substr(equals + 1));
            node.enqueue(event::Submit{token, client, std::stoul(argument(arguments, 2)), 1,
                                       std::move(data)});
        } else if (verb == "ask") {
            node.enqueue(event::QueryOutcome{token, client, std::stoul(argument(arguments, 2))});
        } else if (verb == "read") {
            keys_[token.value] = argument(arguments, 1);
            node.enqueue(event::Read{token});
        } else if (verb == "found") {
            node.enqueue(event::Bootstrap{token, arguments.size() > 1 && arguments[1] == "force"});
        } else {
            node.enqueue(
                event::MoveMaster{token, arguments.size() > 1 ? node_of(arguments[1]) : NodeId()});
        }
        return true;
    }

    void record_response(Node& node, const Response& response) {
        std::string line =
            requests_[response.token.value] + " -> " + kResponseNames[int(response.kind)];
        if (response.index) line += fmt::format(" at {}", response.index.value);
        if (response.epoch) line += fmt::format(" in epoch {}", response.epoch.value);
        if (response.kind == ResponseKind::read_ready) {
            AppValue value = node.app().get(keys_[response.token.value]);
            line +=
                value.found ? ": " + keys_[response.token.value] + "=" + value.value : ": nothing";
        }
        if (requests_[response.token.value].starts_with("found"))
            line += ": " + describe(response.detail);
        output_.push_back(line);
    }

    void show(NodeId n) {
        std::string line = fmt::format("node {}: ", n.value);
        if (!world_->node(n).is_running()) {
            output_.push_back(line + "off");
            return;
        }
        const ReplicaView v = world_->node(n).replica().view();
        const WriteAvailability availability = world_->node(n).availability();
        line += fmt::format(
            "{}, ballot {}, master {}, last {}, durable {}, accepted {}, stored {}, confirmed {}, "
            "applied {}, view of {}{}",
            kRoles[int(v.role)], v.state.ballot, v.master, to_string(v.last), v.durable,
            v.accepted_index, v.stored, v.confirmed, v.applied, v.online_nodes.size(),
            v.quorate ? ", quorate" : ", not quorate");
        output_.push_back(line + (availability.reason ? ": " + describe(availability.reason) : ""));
    }

    std::vector<NodeId> selected_nodes(const std::vector<std::string>& arguments) const {
        std::vector<NodeId> list;
        for (const std::string& w : arguments) list.push_back(node_of(w));
        for (uint32_t n = 1; arguments.empty() && n <= world_->size(); ++n)
            list.push_back(NodeId(n));
        return list;
    }

    std::unique_ptr<World> world_;
    std::vector<std::string> output_;
    bool quiet_ = false;
    uint64_t tokens_ = 0;
    std::map<uint64_t, std::string> requests_;
    std::map<uint64_t, std::string> keys_;
    std::map<NodeId, Node::Copy> copies_;
};

// Runs a scenario and returns its text with the actual output in place of the expected output.
std::string play(std::istream& in) {
    Scenario scenario;
    std::string out;
    for (std::string line; std::getline(in, line);) {
        if (line.rfind("  ", 0) == 0) continue;
        out += line + "\n";
        if (line.empty() || line[0] == '#') continue;
        for (const std::string& output_line : scenario.command(line))
            out += "  " + output_line + "\n";
    }
    return out;
}

void show_difference(const std::string& path, const std::string& expected,
                     const std::string& actual) {
    std::istringstream a(expected);
    std::istringstream b(actual);
    std::string left;
    std::string right;
    for (int number = 1;; ++number) {
        bool more_a = bool(std::getline(a, left));
        bool more_b = bool(std::getline(b, right));
        if (more_a && more_b && left == right) continue;
        fmt::print("{}:{}:\n    expected: {}\n    actual:   {}\n", path, number,
                   more_a ? left : "(end)", more_b ? right : "(end)");
        return;
    }
}

bool check(const std::filesystem::path& path, bool rewrite) {
    std::ifstream in(path);
    std::stringstream all;
    all << in.rdbuf();
    std::string expected = all.str();
    std::string actual;
    try {
        if (expected.empty()) throw std::runtime_error("the file is missing, unreadable or empty");
        std::istringstream lines(expected);
        actual = play(lines);
    } catch (const std::exception& e) {
        fmt::print("{}: {}\n", path.string(), e.what());
        return false;
    }
    bool broken = actual.find("\n  BROKEN ") != std::string::npos;
    if (broken)
        fmt::print("{}: an invariant was violated; search the output for BROKEN\n", path.string());
    if (actual == expected) return !broken;
    if (rewrite) {
        std::ofstream(path) << actual;
        fmt::print("{}: rewritten\n", path.string());
        return !broken;
    }
    show_difference(path.string(), expected, actual);
    return false;
}

void add_directory(std::vector<std::filesystem::path>& files,
                   const std::filesystem::path& directory) {
    for (const auto& entry : std::filesystem::directory_iterator(directory)) {
        if (entry.path().extension() == ".txt") files.push_back(entry.path());
    }
}

}  // namespace
}  // namespace assent::sim

int main(int argc, char** argv) {
    using assent::sim::add_directory;
    bool rewrite = false;
    std::vector<std::filesystem::path> files;
    for (int i = 1; i < argc; ++i) {
        std::filesystem::path path = argv[i];
        if (path == "--rewrite") {
            rewrite = true;
        } else if (std::filesystem::is_directory(path)) {
            add_directory(files, path);
        } else {
            files.push_back(path);
        }
    }
    const char* source = std::getenv("ASSENT_SOURCE");
    if (files.empty() && source) add_directory(files, std::string(source) + "/tests/sim/scenario");
    if (files.empty()) {
        fmt::print(stderr,
                   "usage: scenario_test [DIR|FILE...] [--rewrite]\nWithout a path, ASSENT_SOURCE "
                   "must name the source directory.\n");
        return 64;
    }
    std::sort(files.begin(), files.end());
    int failed = 0;
    for (const auto& path : files) failed += assent::sim::check(path, rewrite) ? 0 : 1;
    fmt::print("{} scenarios, {} failed\n", files.size(), failed);
    return failed ? 1 : 0;
}
