#include "admin/assentctl/commands/watch.h"

#include <fmt/format.h>

#include <algorithm>

#include "admin/assentctl/output/output.h"
#include "admin/assentctl/table.h"

namespace assent::ctl {
namespace {

constexpr std::chrono::seconds kConnectTimeout(5);

// Returns one line of text. It starts with the position, if there is one, and the index.
std::string format_text_line(uint64_t index, const std::string& columns, const LineFormat& format) {
    return fmt::format("{}{}{}\t{}\n", format.position, format.position.empty() ? "" : "\t", index,
                       columns);
}

// Returns one line of JSON: the schema, the index, `members`, and the position if there is one.
std::string format_json_line(uint64_t index, const Json& members, const LineFormat& format) {
    Json json{{"schema", 1}, {"index", index}};
    json.update(members);
    if (!format.position.empty()) json["position"] = format.position;
    return dump_json(json) + "\n";
}

// Prints changes of keys, or confirmed writes, as they occur. Continues across restarts of assentd.
struct Watch : Command {
    std::string prefix;
    bool is_raw = false;
    lib::WatchPosition start;
    bool prints_positions = false;
    uint64_t limit = 0;

    void declare(Arguments& arguments) override {
        arguments.add_text("[PREFIX]", prefix, "print only the keys that start with PREFIX");
        arguments.add("--from START", "start at this index, or after this position (default: now)",
                      [this](const std::string& text) {
                          start = lib::WatchPosition::parse(text).value_or(lib::WatchPosition());
                          if (!start.from)
                              Arguments::reject_value(
                                  text, "a positive integer or the position of a scan or a change");
                      });
        arguments.add_flag("--positions", prints_positions,
                           "include a position in each line, for use with --from");
        arguments.add_number("--limit N", limit, "exit after N lines");
        arguments.add_flag("--raw", is_raw,
                           "print all writes without decoding them; works with any application");
    }

    Output run(Context& context) override {
        const TimePoint deadline = context.session.deadline_or_never();
        lib::Client& client = context.client();
        require_done(client.connect(std::min<TimePoint>(deadline, Clock::now() + kConnectTimeout)));
        is_json_ = context.is_json();
        const auto callback = [](assent_handle_t, const assent_watched_t* event, void* self) {
            static_cast<Watch*>(self)->handle_raw_event(*event);
        };
        const uint64_t watch = is_raw ? client.watches.add({start}, callback, this)
                                      : client.watches.add_key_watch(prefix, start, nullptr);
        client.run(deadline, [&] {
            if (!is_raw) {
                take_changes(client.watches, watch);
                client.flush(Clock::now());
            }
            // Each batch of events needs only one write.
            if (!pending_text_.empty() && !context.emit(std::exchange(pending_text_, {})))
                output_ = make_print_error();
            return output_.has_value();
        });
        return output_.value_or(Output());
    }

  private:
    void take_changes(lib::Subscriptions& watches, uint64_t watch) {
        while (!output_) {
            const lib::TakenChange taken = *watches.take_change(watch);
            if (taken.end) end_with_error(to_exit_code(taken.end->code()), taken.end->reason());
            if (!taken.change) return;
            const std::string position = prints_positions ? taken.position.to_text() : "";
            add_line(format_key_change(*taken.change, {is_json_, position}));
        }
    }

    void end_with_error(ExitCode code, const std::string& reason) {
        output_ = make_error(code, reason);
        // This code means that the position was lost, so the heading "no such key" would mislead.
        if (code == ExitCode::no_such_key) output_->error->has_heading = false;
    }

    void handle_raw_event(const assent_watched_t& event) {
        if (output_) return;
        if (event.event == ASSENT_WATCH_ENDED)
            end_with_error(to_exit_code(event.exit_code), event.reason);
        if (event.event == ASSENT_WATCH_WRITE)
            add_line(format_raw_write(event.index,
                                      {static_cast<const char*>(event.data), event.length},
                                      {is_json_, prints_positions ? event.position : ""}));
    }

    void add_line(const std::string& line) {
        pending_text_ += line;
        if (++printed_count_ == limit) output_.emplace();
    }

    bool is_json_ = false;
    std::string pending_text_;
    uint64_t printed_count_ = 0;
    // It is set once the watch has ended.
    std::optional<Output> output_;
};

}  // namespace

std::string format_key_change(const pb::KeyChange& change, const LineFormat& format) {
    if (!format.is_json) {
        const std::string key = escape_text(change.key());
        return format_text_line(change.index(),
                                change.has_value()
                                    ? "put\t" + key + "\t" + escape_text(change.value())
                                    : "del\t" + key,
                                format);
    }
    Json json{{"write", change.has_value() ? "put" : "del"}};
    add_bytes(json, "key", change.key());
    if (change.has_value()) {
        add_bytes(json, "value", change.value());
        json["version"] = change.version();
    }
    if (change.has_expired()) json["has_expired"] = true;
    if (change.has_more()) json["has_more"] = true;
    return format_json_line(change.index(), json, format);
}

std::string format_raw_write(uint64_t index, std::string_view data, const LineFormat& format) {
    if (!format.is_json) return format_text_line(index, escape_text(data), format);
    Json json;
    add_bytes(json, "data", data);
    return format_json_line(index, json, format);
}

std::unique_ptr<Command> make_watch() { return std::make_unique<Watch>(); }

}  // namespace assent::ctl
