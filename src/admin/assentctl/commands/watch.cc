#include "admin/assentctl/commands/watch.h"

#include <fmt/format.h>

#include <algorithm>

#include "admin/assentctl/commands/txn.h"
#include "admin/assentctl/table.h"
#include "common/codec/kv_write.h"

namespace assent::ctl {
namespace {

constexpr std::chrono::seconds kConnectTimeout(5);

const char* write_kind_name(kv::WriteKind kind) {
    return kind == kv::WriteKind::put ? "put" : kind == kv::WriteKind::del ? "del" : "cas";
}

// Returns one line of text. It starts with the position, if there is one, and the index.
std::string format_text_line(const WatchedEntry& entry, const std::string& columns) {
    const std::string position = entry.position.empty() ? "" : std::string(entry.position) + "\t";
    return fmt::format("{}{}\t{}\n", position, entry.index, columns);
}

// Returns one line of JSON: the schema, the index, `members`, and the position if there is one.
std::string format_json_line(const WatchedEntry& entry, const Json& members) {
    Json json{{"schema", 1}, {"index", entry.index}};
    json.update(members);
    if (!entry.position.empty()) json["position"] = entry.position;
    return dump_json(json) + "\n";
}

std::string format_kv_write(const WatchedEntry& entry, const kv::Write& write,
                            const WatchFormat& format) {
    const bool is_cas = write.kind == kv::WriteKind::cas;
    if (format.is_json) {
        Json json{{"write", write_kind_name(write.kind)}};
        add_bytes(json, "key", write.key);
        if (is_cas) add_bytes(json, "old", write.old_value);
        if (write.kind != kv::WriteKind::del) add_bytes(json, "value", write.value);
        return format_json_line(entry, json);
    }
    std::string line = std::string(write_kind_name(write.kind)) + "\t" + escape_text(write.key);
    if (is_cas) line += "\t" + (write.old_value ? escape_text(*write.old_value) : "");
    if (write.kind != kv::WriteKind::del)
        line += "\t" + (write.value ? escape_text(*write.value) : "");
    return format_text_line(entry, line);
}

// Formats each operation of a transaction except its reads. Returns an empty string unless the
// transaction changes a key with the watched prefix. A lease is shown as a hash, because watchers
// do not receive its secret.
std::string format_txn_write(const WatchedEntry& entry, const pb::KvTxn& txn,
                             const WatchFormat& format) {
    const auto changes_watched_key = [&format](const pb::KvOp& op) {
        return op.kind() >= pb::KvOp::PUT && op.key().starts_with(format.prefix);
    };
    if (std::none_of(txn.ops().begin(), txn.ops().end(), changes_watched_key)) return {};
    std::string text;
    Json ops = Json::array();
    for (const pb::KvOp& op : txn.ops()) {
        if (op.kind() == pb::KvOp::GET || op.kind() == pb::KvOp::GET_VERSION) continue;
        const bool has_value = op.kind() == pb::KvOp::PUT || op.kind() == pb::KvOp::IF_VALUE;
        const bool has_number =
            op.kind() == pb::KvOp::IF_VERSION || op.kind() == pb::KvOp::IF_CLAIM;
        Json& op_json = ops.emplace_back(Json{{"op", op_name(op.kind())}});
        add_bytes(op_json, "key", op.key());
        if (has_value) add_bytes(op_json, "value", op.value());
        if (has_number) op_json["number"] = op.number();
        if (op.lease()) op_json["lease"] = format_lease(op.lease());
        text +=
            format_text_line(entry, std::string(op_name(op.kind())) + "\t" + escape_text(op.key()) +
                                        (has_value ? "\t" + escape_text(op.value()) : "") +
                                        (has_number ? "\t" + std::to_string(op.number()) : "") +
                                        (op.lease() ? "\t" + format_lease(op.lease()) : ""));
    }
    if (!format.is_json) return text;
    return format_json_line(entry, {{"write", "txn"}, {"ops", ops}});
}

std::string format_raw_write(const WatchedEntry& entry, std::string_view data,
                             const WatchFormat& format) {
    if (!format.is_json) return format_text_line(entry, escape_text(data));
    Json json;
    add_bytes(json, "data", data);
    return format_json_line(entry, json);
}

// Returns the line for a key that was deleted because its lease ended, or an empty string if the
// key does not match the prefix.
std::string format_deleted_key(const WatchedEntry& entry, std::string_view key,
                               const WatchFormat& format) {
    if (!key.starts_with(format.prefix)) return {};
    if (!format.is_json) return format_text_line(entry, "del\t" + escape_text(key));
    Json json{{"write", "del"}};
    add_bytes(json, "key", key);
    json["cause"] = "lease";
    return format_json_line(entry, json);
}

std::string format_unknown_deletions(const WatchedEntry& entry, const WatchFormat& format) {
    const std::string reason =
        "one or more leases ended, but this node cannot determine which keys, if any, were deleted "
        "with them. Read the keys again";
    if (!format.is_json) return format_text_line(entry, "unknown\t" + reason);
    return format_json_line(entry, {{"write", "unknown"}, {"cause", "lease"}, {"reason", reason}});
}

// Prints confirmed writes as they occur, and continues across restarts of assentd.
struct Watch : Command {
    WatchFormat format;
    lib::WatchPosition start;
    bool prints_positions = false;
    uint64_t limit = 0;

    void declare(Arguments& arguments) override {
        arguments.add_text("[PREFIX]", format.prefix, "print only the keys that start with PREFIX");
        arguments.add("--from START", "start at this index, or after this position (default: now)",
                      [this](const std::string& text) {
                          start = lib::WatchPosition::parse(text).value_or(lib::WatchPosition());
                          if (!start.from)
                              Arguments::reject_value(
                                  text, "a positive integer or a position printed by --positions");
                      });
        arguments.add_flag("--positions", prints_positions,
                           "include a position in each line, for use with --from");
        arguments.add_number("--limit N", limit, "exit after N writes");
        arguments.add_flag("--raw", format.is_raw,
                           "print writes without decoding them; works with any application");
    }

    Output run(Context& context) override {
        const TimePoint deadline =
            context.session.has_timeout ? context.session.deadline() : TimePoint::max();
        lib::Client& client = context.client();
        require_done(client.connect(std::min<TimePoint>(deadline, Clock::now() + kConnectTimeout)));
        format.is_json = context.is_json();
        emit_ = context.emit;
        const auto callback = [](assent_handle_t, const assent_watched_t* event, void* self) {
            static_cast<Watch*>(self)->handle_event(*event);
        };
        client.watches.add({.position = start,
                            .reports_positions = prints_positions,
                            .reports_deleted_keys = !format.is_raw},
                           callback, this);
        client.run(deadline, [this] { return output_.has_value(); });
        return output_.value_or(Output());
    }

  private:
    void handle_event(const assent_watched_t& event) {
        if (output_) return;
        const auto to_entry = [&] {
            return WatchedEntry{event.index, prints_positions ? event.position : ""};
        };
        if (event.event == ASSENT_WATCH_ENDED) {
            output_ = make_error(to_exit_code(event.exit_code), event.reason);
        } else if (event.event == ASSENT_WATCH_DELETED_UNKNOWN) {
            pending_text_ += format_unknown_deletions(to_entry(), format);
        } else if (event.event == ASSENT_WATCH_WRITE || event.event == ASSENT_WATCH_DELETED) {
            const std::string_view data(static_cast<const char*>(event.data), event.length);
            const std::string line = event.event == ASSENT_WATCH_WRITE
                                         ? format_watched_write(to_entry(), data, format)
                                         : format_deleted_key(to_entry(), data, format);
            pending_text_ += line;
            if (!line.empty() && ++printed_count_ == limit) output_.emplace();
        }
        // Buffer the output until the end of a batch of events, so that each batch needs only one
        // write.
        if ((output_ || event.event == ASSENT_WATCH_PROGRESS) && !pending_text_.empty() &&
            !emit_(std::exchange(pending_text_, {})))
            output_ = make_print_error();
    }

    std::function<bool(const std::string&)> emit_;
    std::string pending_text_;
    uint64_t printed_count_ = 0;
    // It is set once the watch has ended.
    std::optional<Output> output_;
};

}  // namespace

std::string format_watched_write(const WatchedEntry& entry, std::string_view data,
                                 const WatchFormat& format) {
    if (format.is_raw) return format_raw_write(entry, data, format);
    const auto decoded = kv::decode_write(data);
    if (!decoded)
        return format.prefix.empty() ? format_raw_write(entry, data, format) : std::string();
    if (decoded->parsed) return format_txn_write(entry, decoded->parsed->txn(), format);
    if (decoded->key.substr(0, format.prefix.size()) != format.prefix) return {};
    return format_kv_write(entry, *decoded, format);
}

std::unique_ptr<Command> make_watch() { return std::make_unique<Watch>(); }

}  // namespace assent::ctl
