#include "programs/assentctl/commands/watch.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <nlohmann/json.hpp>

#include "kv/write.h"
#include "programs/assentctl/commands/txn.h"

namespace assent::ctl {
namespace {

constexpr std::chrono::seconds kConnectTimeout(5);

const char* write_kind_name(kv::WriteKind kind) {
    return kind == kv::WriteKind::put ? "put" : kind == kv::WriteKind::del ? "del" : "cas";
}

void add_bytes_or_null(Json& json, const std::string& name,
                       const std::optional<std::string_view>& bytes) {
    if (bytes) {
        add_bytes(json, name, *bytes);
    } else {
        json[name] = nullptr;
    }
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
                            const CommandLine& options) {
    const bool is_cas = write.kind == kv::WriteKind::cas;
    if (options.format == OutputFormat::json) {
        Json json{{"write", write_kind_name(write.kind)}};
        add_bytes(json, "key", write.key);
        if (is_cas) add_bytes_or_null(json, "old", write.old_value);
        if (write.kind != kv::WriteKind::del) add_bytes_or_null(json, "value", write.value);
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
                             const CommandLine& options) {
    const auto changes_watched_key = [&options](const pb::KvOp& op) {
        return op.kind() >= pb::KvOp::PUT && op.key().starts_with(options.key);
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
    if (options.format == OutputFormat::text) return text;
    return format_json_line(entry, {{"write", "txn"}, {"ops", ops}});
}

std::string format_raw_write(const WatchedEntry& entry, std::string_view data,
                             const CommandLine& options) {
    if (options.format == OutputFormat::text) return format_text_line(entry, escape_text(data));
    Json json;
    add_bytes(json, "data", data);
    return format_json_line(entry, json);
}

// Returns the line for a key that was deleted because its lease ended, or an empty string if the
// key does not match the prefix.
std::string format_deleted_key(const WatchedEntry& entry, std::string_view key,
                               const CommandLine& options) {
    if (!key.starts_with(options.key)) return {};
    if (options.format == OutputFormat::text)
        return format_text_line(entry, "del\t" + escape_text(key));
    Json json{{"write", "del"}};
    add_bytes(json, "key", key);
    json["cause"] = "lease";
    return format_json_line(entry, json);
}

std::string format_unknown_deletions(const WatchedEntry& entry, const CommandLine& options) {
    const std::string reason =
        "one or more leases ended, but this node cannot determine which keys, if any, were deleted "
        "with them. "
        "Read the keys again";
    if (options.format == OutputFormat::text) return format_text_line(entry, "unknown\t" + reason);
    return format_json_line(entry, {{"write", "unknown"}, {"cause", "lease"}, {"reason", reason}});
}

// Subscribes to confirmed writes and prints the events.
class WatchPrinter {
  public:
    WatchPrinter(const CommandLine& options, const std::function<bool(const std::string&)>& emit)
        : options_(options), emit_(emit) {}

    CommandOutput run(lib::Client& client, TimePoint deadline) {
        const pb::Reply connected =
            client.connect(std::min<TimePoint>(deadline, Clock::now() + kConnectTimeout));
        if (connected.code() != pb::DONE) return format_failure(connected, options_);
        const auto callback = [](assent_handle_t, const assent_watched_t* event, void* self) {
            static_cast<WatchPrinter*>(self)->handle_event(*event);
        };
        client.watches.add({.position = lib::WatchPosition::parse(options_.from).value(),
                            .reports_positions = options_.print_positions,
                            .reports_deleted_keys = !options_.raw},
                           callback, this);
        client.run(deadline, [this] { return is_finished_; });
        return std::move(output_);
    }

  private:
    WatchedEntry to_watched_entry(const assent_watched_t& event) const {
        return {event.index, options_.print_positions ? event.position : ""};
    }

    void handle_event(const assent_watched_t& event) {
        if (is_finished_) return;
        if (event.event == ASSENT_WATCH_ENDED) {
            is_finished_ = true;
            output_ = format_failure(to_exit_code(event.code), event.reason, options_);
        } else if (event.event == ASSENT_WATCH_DELETED_UNKNOWN) {
            pending_text_ += format_unknown_deletions(to_watched_entry(event), options_);
        } else if (event.event == ASSENT_WATCH_WRITE || event.event == ASSENT_WATCH_DELETED) {
            const std::string_view data(static_cast<const char*>(event.data), event.length);
            const std::string line =
                event.event == ASSENT_WATCH_WRITE
                    ? format_watched_write(to_watched_entry(event), data, options_)
                    : format_deleted_key(to_watched_entry(event), data, options_);
            pending_text_ += line;
            is_finished_ = !line.empty() && ++printed_count_ == options_.limit;
        }
        // Buffer the output until the end of a batch of events, so that each batch needs only one
        // write.
        if ((is_finished_ || event.event == ASSENT_WATCH_PROGRESS) && !pending_text_.empty() &&
            !emit_(std::exchange(pending_text_, {}))) {
            is_finished_ = true;
            output_ = format_failure(ExitCode::error,
                                     fmt::format("cannot write to standard output: {}",
                                                 std::strerror(errno)),
                                     options_);
        }
    }

    const CommandLine& options_;
    const std::function<bool(const std::string&)>& emit_;
    std::string pending_text_;
    uint64_t printed_count_ = 0;
    bool is_finished_ = false;
    CommandOutput output_;
};

}  // namespace

std::string format_watched_write(const WatchedEntry& entry, std::string_view data,
                                 const CommandLine& options) {
    if (options.raw) return format_raw_write(entry, data, options);
    const auto decoded = kv::decode_write(data);
    if (!decoded)
        return options.key.empty() ? format_raw_write(entry, data, options) : std::string();
    if (decoded->parsed) return format_txn_write(entry, decoded->parsed->txn(), options);
    if (decoded->key.substr(0, options.key.size()) != options.key) return {};
    return format_kv_write(entry, *decoded, options);
}

CommandOutput run_watch(const CommandLine& options, lib::Client& client, TimePoint deadline,
                        const std::function<bool(const std::string&)>& emit) {
    return WatchPrinter(options, emit).run(client, deadline);
}

}  // namespace assent::ctl
