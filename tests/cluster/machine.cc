// The state machine of test_machine.py, and the clients that need a process of their own.
//
//   assent-test-machine serve GROUP DIRECTORY VERSION
//       Runs a replica with a master task.
//   assent-test-machine poll GROUP DIRECTORY VERSION
//       Runs the same replica and a client in its own event loop. The client appends each line of
//       the standard input to the journal.
//   assent-test-machine member GROUP TIMEOUT_MS
//       Joins, and then appends each line of the standard input. The line "join" joins again, and
//       "close" closes the client.
//   assent-test-machine remote GROUP ADDRESS
//       Calls "stamp" through a daemon's client port.
//   assent-test-machine acked GROUP NODE TIMEOUT_MS
//       Calls "stamp", and waits until that node's replica has run it.
//   assent-test-machine threads GROUP THREADS COMMANDS
//       Appends "THREAD NUMBER" from several threads that share one client.
//   assent-test-machine watch GROUP LINE
//       Reports each last line of the journal until that is LINE, and then appends "seen" twice
//       with one idempotency key.
//
// The program reports events as lines on the standard output.
#include <assent/machine.hpp>

#include <poll.h>
#include <unistd.h>

#include <iostream>

namespace {

using namespace std::chrono_literals;
using std::to_string;

constexpr auto kMemberTimeout = 2500ms;

struct Stamp {
    int64_t time_us = 0;
    uint64_t sender = 0;
    uint32_t node = 0;
    uint64_t seed = 0;
    ASSENT_FIELDS(time_us, sender, node, seed)
};

struct Journal {
    std::vector<std::string> lines;
    std::vector<Stamp> stamps;
    ASSENT_FIELDS(lines, stamps)

    // Returns the position of the new line.
    size_t append(std::string line) {
        if (line == "forbidden") throw assent::Refused("Forbidden", "this line is forbidden");
        lines.push_back(std::move(line));
        return lines.size() - 1;
    }
    Stamp stamp(assent::Context& context) {
        return stamps.emplace_back(Stamp{context.now().time_since_epoch().count(), context.sender(),
                                         context.sender_node(), context.seed()});
    }
    void schedule(assent::Context& context, std::string name, uint32_t delay_ms) {
        context.set_timer(name, 1ms * delay_ms, &Journal::fire, name);
    }
    void fire(std::string name) { append("timer " + name); }
    std::string produce(std::string letter, size_t count) {
        append("produce " + letter);
        return repeat(letter, count);
    }
    void fail() {
        append("before the exception");
        throw std::runtime_error("the planned failure");
    }
    void ignore(std::string) {}
    // Changes the state only on the host with this name.
    void diverge(std::string host) {
        char name[256] = {};
        if (::gethostname(name, sizeof name - 1) == 0 && host == name) append("diverged");
    }

    std::string repeat(std::string letter, size_t count) const {
        return std::string(count, letter.at(0));
    }
    std::vector<std::string> get_lines() const { return lines; }
    uint64_t get_sender(const assent::Context& context) const { return context.sender(); }
    std::vector<Stamp> get_stamps() const { return stamps; }
    std::vector<assent::Member> get_members(const assent::Context& context) const {
        return context.members();
    }

    void note_join(assent::Member member) { note_event(member, "joined"); }
    void note_leave(assent::Member member) { note_event(member, "left"); }
    void note_event(const assent::Member& member, const std::string& event) {
        const std::string client = member.is_replica ? "" : "client " + to_string(member.id) + " ";
        append(event + " " + client + "node " + to_string(member.node));
    }

    static void describe(assent::Methods<Journal>& methods) {
        methods.add("append", &Journal::append, "line");
        methods.add("stamp", &Journal::stamp);
        methods.add("schedule", &Journal::schedule, "name", "delay_ms");
        methods.add("fire", &Journal::fire, "name").internal();
        methods.add("produce", &Journal::produce, "letter", "count");
        methods.add("fail", &Journal::fail);
        methods.add("ignore", &Journal::ignore, "value");
        methods.add("diverge", &Journal::diverge, "host");
        methods.add("repeat", &Journal::repeat, "letter", "count");
        methods.add("lines", &Journal::get_lines);
        methods.add("sender", &Journal::get_sender);
        methods.add("stamps", &Journal::get_stamps);
        methods.add("members", &Journal::get_members);
        methods.on_client_joined(&Journal::note_join);
        methods.on_client_left(&Journal::note_leave);
        methods.on_node_joined(&Journal::note_join);
        methods.on_node_left(&Journal::note_leave);
    }
};

struct Journal2 : Journal {
    static constexpr uint32_t version = 2;
    using Previous = Journal;
    uint64_t counter = 0;
    ASSENT_FIELDS(lines, stamps, counter)

    uint64_t count() { return ++counter; }

    static void describe(assent::Methods<Journal2>& methods) {
        methods.inherit<Journal>();
        methods.add("count", &Journal2::count);
    }
};

void report(const std::string& line) { std::cout << line + "\n" << std::flush; }

template <typename T> void run_master_task(assent::Mastership<T>& mastership) {
    const std::string number = to_string(mastership.fencing_number());
    const size_t count = mastership.client().call_local(&Journal::get_lines).size();
    report(std::is_same_v<T, Journal> ? "running version 1" : "running version 2");
    report("task started " + number + " " + to_string(count));
    try {
        mastership.client().call(&Journal::append, "task " + number);
    } catch (const assent::Error& error) {
        report(std::string("the task's command failed: ") + error.what());
    }
    try {
        mastership.client().wait_until([](uint64_t) { return false; }, 1h, &Journal::get_sender);
    } catch (const assent::Fenced&) {
        report("task cancelled " + number);
    }
}

// No call has a timeout, so the loop stalls if a descriptor fails to become readable.
template <typename T> void run_own_loop(assent::Replica<T>& replica) {
    assent::Client<T> client(replica);
    pollfd fds[] = {{replica.fd(), POLLIN, 0}, {client.fd(), POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}};
    for (std::string line;;) {
        if (::poll(fds, std::size(fds), -1) < 0) continue;
        if (fds[0].revents && !replica.dispatch()) return;
        if (fds[1].revents) client.dispatch();
        if (!fds[2].revents) continue;
        if (!std::getline(std::cin, line)) return;
        client.call_async(
            [line](const assent::Result<size_t>& result) {
                report((result.ok() ? "appended " : "failed ") + line);
            },
            &Journal::append, line);
    }
}

template <typename T> void serve(const std::vector<std::string>& words) {
    assent::Replica<T> replica(
        {.group = words.at(1), .directory = words.at(2), .member_timeout = kMemberTimeout});
    replica.template while_master<Journal>(run_master_task<Journal>);
    if constexpr (!std::is_same_v<T, Journal>) replica.while_master(run_master_task<T>);
    if (words[0] == "poll")
        run_own_loop(replica);
    else
        replica.run_until_signal();
}

void run_member(assent::Client<Journal>& client, std::chrono::milliseconds timeout) {
    std::string line = "join";
    do {
        if (line == "join") {
            client.join(timeout);
            report("joined " + to_string(client.id()));
            continue;
        }
        try {
            client.call(&Journal::append, line);
            report("appended " + line);
        } catch (const assent::Fenced&) {
            report("fenced " + line);
        }
    } while (std::getline(std::cin, line) && line != "close");
}

// Each thread checks that it receives its own results, and that its queries see its commands.
void run_threads(assent::Client<Journal>& client, int thread_count, int command_count) {
    std::vector<std::jthread> threads;
    for (int thread = 0; thread < thread_count; ++thread) {
        threads.emplace_back([&client, thread, command_count] {
            for (int number = 0; number < command_count; ++number) {
                const std::string line = to_string(thread) + " " + to_string(number);
                const size_t position = client.call(&Journal::append, line);
                if (client.call(&Journal::get_lines).at(position) != line)
                    throw std::runtime_error("a thread received another thread's result");
            }
        });
    }
}

void run_watch(assent::Client<Journal>& client, const std::string& last_line) {
    using Lines = std::vector<std::string>;
    std::string current;
    const assent::Watch watch = client.watch(
        [&current](assent::Result<Lines> lines) {
            if (lines.is_contact_lost()) return report("contact lost");
            if (lines.is_contact_regained()) report("contact regained");
            report("watched " + (current = lines.value().back()));
        },
        &Journal::get_lines);
    while (current != last_line) client.dispatch(1h);
    const size_t position = client.call_idempotent("once", &Journal::append, "seen");
    const Lines lines =
        client.wait_until([position](const Lines& all) { return all.size() > position; }, 20s,
                          &Journal::get_lines);
    client.call_idempotent_async(
        "once",
        [&](assent::Result<size_t> again) { report("repeated " + lines.at(again.value())); },
        &Journal::append, "seen");
    client.wait();
}

}  // namespace

int main(int argc, char** argv) try {
    const std::vector<std::string> words(argv + 1, argv + argc);
    if (words.at(0) == "serve" || words[0] == "poll") {
        if (words.at(3) == "1")
            serve<Journal>(words);
        else
            serve<Journal2>(words);
        return 0;
    }
    if (words[0] == "acked") {
        const assent::Acks acks{ASSENT_ACKS_NODES, {uint32_t(std::stoi(words.at(2)))}};
        const auto timeout = 1ms * std::stoi(words.at(3));
        assent::Client<Journal>(words[1], {.timeout = timeout, .acks = acks}).call(&Journal::stamp);
        return 0;
    }
    const bool is_remote = words[0] == "remote";
    assent::Client<Journal> client(words.at(1),
                                   {.address = is_remote ? words.at(2) : "",
                                    .key_file = is_remote ? "/etc/corosync/clients.keys" : "",
                                    .timeout = 20s});
    if (is_remote) {
        report("stamped on node " + to_string(client.call(&Journal::stamp).node));
    } else if (words[0] == "watch") {
        run_watch(client, words.at(2));
    } else if (words[0] == "member") {
        run_member(client, 1ms * std::stoi(words.at(2)));
    } else {
        run_threads(client, std::stoi(words.at(2)), std::stoi(words.at(3)));
    }
} catch (const assent::Error& error) {
    report(std::string("error: ") + error.what());
    return error.exit_code();
}
