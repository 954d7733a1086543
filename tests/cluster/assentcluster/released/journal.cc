// usage: assent-test-released-journal GROUP DIRECTORY VERSION
//
// The C++ state machine whose data is in the fixtures. journal.py has the same methods.
//
// The fixtures contain the schemas and the commands of these classes, so their fields, methods and
// behaviour must never change. To record something else, add a class with the next version.
#include <assent/machine.hpp>

#include <chrono>
#include <cstdint>
#include <iostream>
#include <map>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

namespace journal {

enum class Color { red = 1, blue = 2 };

// A text, with the values that the ledger has provided to its command.
struct Note {
    std::string text;
    std::string principal;
    uint32_t node = 0;
    uint64_t index = 0;
    assent::Time time;
    uint64_t seed = 0;
    ASSENT_FIELDS(text, principal, node, index, time, seed)
};

// A value of each kind of type.
struct Samples {
    bool flag = false;
    int64_t negative = 0;
    double ratio = 0;
    std::vector<uint8_t> binary;
    Color color = Color::red;
    std::optional<int> present;
    std::optional<int> absent;
    std::variant<int, std::string> choice;
    std::pair<int, std::string> pair;
    std::set<std::string> tags;
    std::chrono::milliseconds duration{};
    ASSENT_FIELDS(flag, negative, ratio, binary, color, present, absent, choice, pair, tags,
                  duration)
};

struct JournalV1 {
    std::map<std::string, Note> notes;
    std::vector<Samples> samples;
    // The arguments of the timers that have run.
    std::vector<std::string> alarms;
    int64_t limit_kib = 0;
    ASSENT_FIELDS(notes, samples, alarms, limit_kib)

    // Adds a note, and returns the number of notes.
    uint64_t add(assent::Context& context, const std::string& key, const std::string& text) {
        if (notes.contains(key)) throw assent::Refused("Taken", key + " is taken");
        notes[key] = {.text = text,
                      .principal = std::string(context.principal()),
                      .node = context.sender_node(),
                      .index = context.index(),
                      .time = context.now(),
                      .seed = context.seed()};
        return notes.size();
    }

    // Adds a note and sets a timer, and then fails.
    void fail_halfway(assent::Context& context, const std::string& key) {
        add(context, key, "first half");
        schedule(context, key, 86400, false);
        throw std::runtime_error("the second half has failed");
    }

    void fill(int64_t new_limit_kib) {
        limit_kib = new_limit_kib;
        samples.push_back({.flag = true,
                           .negative = -(int64_t{1} << 40),
                           .ratio = 0.1,
                           .binary = {0, 255},
                           .color = Color::blue,
                           .present = 7,
                           .absent = std::nullopt,
                           .choice = "text",
                           .pair = {1, "one"},
                           .tags = {"a", "b"},
                           .duration = std::chrono::milliseconds(1500)});
    }

    // Only takes space in the ledger.
    void ignore(const std::string& /*text*/) {}

    void schedule(assent::Context& context, const std::string& name, uint32_t seconds,
                  bool is_periodic) {
        const std::chrono::seconds delay(seconds);
        if (is_periodic) {
            context.set_periodic_timer(name, delay, &JournalV1::ring, "alarm " + name);
        } else {
            context.set_timer(name, delay, &JournalV1::ring, "alarm " + name);
        }
    }

    void ring(const std::string& text) { alarms.push_back(text); }

    std::vector<std::string> list_alarms() const { return alarms; }

    static void describe(assent::Methods<JournalV1>& methods) {
        methods.add("add", &JournalV1::add, "key", "text");
        methods.add("fail_halfway", &JournalV1::fail_halfway, "key");
        methods.add("fill", &JournalV1::fill, "limit_kib");
        methods.add("ignore", &JournalV1::ignore, "text");
        methods.add("schedule", &JournalV1::schedule, "name", "seconds", "is_periodic");
        methods.add("ring", &JournalV1::ring, "text");
        methods.add("list_alarms", &JournalV1::list_alarms);
    }
};

struct JournalV2 : JournalV1 {
    static constexpr uint32_t version = 2;
    using Previous = JournalV1;

    int64_t limit_bytes = 0;
    // NOLINTNEXTLINE(bugprone-derived-method-shadowing-base-method): each class lists its fields.
    ASSENT_FIELDS(notes, samples, alarms, limit_kib, limit_bytes)

    void migrate(const Previous& old) { limit_bytes = old.limit_kib * 1024; }

    static void describe(assent::Methods<JournalV2>& methods) {
        methods.inherit<Previous>();
        methods.on_upgrade(&JournalV2::migrate);
    }
};

}  // namespace journal

int main(int argc, char** argv) try {
    if (argc != 4) {
        std::cerr << "usage: assent-test-released-journal GROUP DIRECTORY VERSION\n";
        return 64;
    }
    const assent::ReplicaOptions options{.group = argv[1], .directory = argv[2]};
    if (std::string_view(argv[3]) == "1") {
        assent::Replica<journal::JournalV1>(options).run_until_signal();
    } else {
        assent::Replica<journal::JournalV2>(options).run_until_signal();
    }
} catch (const assent::Error& error) {
    std::cerr << "assent-test-released-journal: " << error.what() << '\n';
    return error.exit_code();
}
