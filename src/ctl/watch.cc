#include "ctl/watch.h"

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <nlohmann/json.hpp>

#include "app/kv/kv_write.h"
#include "ctl/txn.h"

namespace assent::ctl {
namespace {

constexpr std::chrono::seconds kConnectLimit(5);

const char* word_of(kv::WriteKind kind) {
    return kind == kv::WriteKind::put ? "put" : kind == kv::WriteKind::del ? "del" : "cas";
}

void add_or_null(Json& json, const std::string& name, const std::optional<std::string_view>& bytes) {
    if (bytes) {
        add_bytes(json, name, *bytes);
    } else {
        json[name] = nullptr;
    }
}

std::string kv_line(uint64_t index, const kv::Write& write, const CommandLine& options) {
    const bool cas = write.kind == kv::WriteKind::cas;
    if (options.form == Form::json) {
        Json json{{"schema", 1}, {"index", index}, {"write", word_of(write.kind)}};
        add_bytes(json, "key", write.key);
        if (cas) add_or_null(json, "old", write.old_value);
        if (write.kind != kv::WriteKind::del) add_or_null(json, "value", write.value);
        return dump(json) + "\n";
    }
    std::string line = std::to_string(index) + "\t" + word_of(write.kind) + "\t" + one_line(write.key);
    if (cas) line += "\t" + (write.old_value ? one_line(*write.old_value) : "");
    if (write.kind != kv::WriteKind::del) line += "\t" + (write.value ? one_line(*write.value) : "");
    return line + "\n";
}

// A line for each operation but gets. A watcher is shown a hash of each lease.
std::string txn_lines(uint64_t index, const pb::KvTxn& txn, const CommandLine& options) {
    const auto concerns = [&options](const pb::KvOp& op) {
        return op.kind() >= pb::KvOp::PUT && op.key().starts_with(options.key);
    };
    if (std::none_of(txn.ops().begin(), txn.ops().end(), concerns)) return {};
    std::string text;
    Json ops = Json::array();
    for (const pb::KvOp& op : txn.ops()) {
        if (op.kind() == pb::KvOp::GET || op.kind() == pb::KvOp::GET_VERSION) continue;
        const bool has_value = op.kind() == pb::KvOp::PUT || op.kind() == pb::KvOp::IF_VALUE;
        const bool has_number = op.kind() == pb::KvOp::IF_VERSION || op.kind() == pb::KvOp::IF_CLAIM;
        Json& one = ops.emplace_back(Json{{"op", op_name(op.kind())}});
        add_bytes(one, "key", op.key());
        if (has_value) add_bytes(one, "value", op.value());
        if (has_number) one["number"] = op.number();
        if (op.lease()) one["lease"] = lease_text(op.lease());
        text += std::to_string(index) + "\t" + op_name(op.kind()) + "\t" + one_line(op.key()) +
                (has_value ? "\t" + one_line(op.value()) : "") +
                (has_number ? "\t" + std::to_string(op.number()) : "") +
                (op.lease() ? "\t" + lease_text(op.lease()) : "") + "\n";
    }
    if (options.form == Form::text) return text;
    return dump(Json{{"schema", 1}, {"index", index}, {"write", "txn"}, {"ops", ops}}) + "\n";
}

std::string raw_line(uint64_t index, std::string_view data, const CommandLine& options) {
    if (options.form == Form::text) return std::to_string(index) + "\t" + one_line(data) + "\n";
    Json json{{"schema", 1}, {"index", index}};
    add_bytes(json, "data", data);
    return dump(json) + "\n";
}

// Returns the line for a key that was deleted with its lease, or nothing if it lacks the prefix.
std::string deleted_key_line(uint64_t index, std::string_view key, const CommandLine& options) {
    if (!key.starts_with(options.key)) return {};
    if (options.form == Form::text) return std::to_string(index) + "\tdel\t" + one_line(key) + "\n";
    Json json{{"schema", 1}, {"index", index}, {"write", "del"}};
    add_bytes(json, "key", key);
    json["cause"] = "lease";
    return dump(json) + "\n";
}

std::string unknown_keys_line(uint64_t index, const CommandLine& options) {
    const std::string reason =
        "leases ended, and this node cannot determine which keys were deleted with them, if any. Read the keys again";
    if (options.form == Form::text) return std::to_string(index) + "\tunknown\t" + reason + "\n";
    return dump(Json{{"schema", 1}, {"index", index}, {"write", "unknown"}, {"cause", "lease"}, {"reason", reason}}) +
           "\n";
}

// Adds the position to each line: as the first column of text, or as the last member of JSON.
std::string with_position(std::string_view lines, const std::string& position, const CommandLine& options) {
    std::string result;
    while (!lines.empty()) {
        const std::string_view line = lines.substr(0, lines.find('\n'));
        lines.remove_prefix(line.size() + 1);
        if (options.form == Form::text) {
            result.append(position).append("\t").append(line).append("\n");
        } else {
            result.append(line.substr(0, line.size() - 1)).append(",\"position\":\"" + position + "\"}\n");
        }
    }
    return result;
}

class Watch {
  public:
    Watch(const CommandLine& options, const std::function<bool(const std::string&)>& emit)
        : options_(options), emit_(emit) {}

    Printed run(lib::Client& client, TimePoint deadline) {
        const pb::Reply connected = client.connect(std::min<TimePoint>(deadline, Clock::now() + kConnectLimit));
        if (connected.code() != pb::DONE) return print_failure(connected, options_);
        const auto fn = [](assent_handle_t, const assent_watched_t* w, void* self) {
            static_cast<Watch*>(self)->shown(*w);
        };
        client.watches.add({.position = lib::WatchPosition::parse(options_.from).value(),
                            .reports_positions = options_.positions,
                            .reports_deleted_keys = !options_.raw},
                           fn, this);
        client.run(deadline, [this] { return over_; });
        return std::move(end_);
    }

  private:
    void append(const std::string& lines, const assent_watched_t& event) {
        text_ += options_.positions ? with_position(lines, event.position, options_) : lines;
    }

    void shown(const assent_watched_t& w) {
        if (over_) return;
        if (w.event == ASSENT_WATCH_ENDED) {
            over_ = true;
            end_ = print_failure(exit_of(w.code), w.reason, options_);
        } else if (w.event == ASSENT_WATCH_DELETED_UNKNOWN) {
            append(unknown_keys_line(w.index, options_), w);
        } else if (w.event == ASSENT_WATCH_WRITE || w.event == ASSENT_WATCH_DELETED) {
            const std::string_view data(static_cast<const char*>(w.data), w.length);
            const std::string line = w.event == ASSENT_WATCH_WRITE ? watched_line(w.index, data, options_)
                                                                   : deleted_key_line(w.index, data, options_);
            append(line, w);
            over_ = !line.empty() && ++lines_ == options_.limit;
        }
        // What came together is written together.
        if ((over_ || w.event == ASSENT_WATCH_UPTO) && !text_.empty() && !emit_(std::exchange(text_, {}))) {
            over_ = true;
            end_ = print_failure(Exit::error, std::string("cannot print: ") + std::strerror(errno), options_);
        }
    }

    const CommandLine& options_;
    const std::function<bool(const std::string&)>& emit_;
    std::string text_;
    uint64_t lines_ = 0;
    bool over_ = false;
    Printed end_;
};

}  // namespace

std::string watched_line(uint64_t index, std::string_view data, const CommandLine& options) {
    if (options.raw) return raw_line(index, data, options);
    const auto decoded = kv::decode_write(data);
    if (!decoded) return options.key.empty() ? raw_line(index, data, options) : std::string();
    if (decoded->parsed) return txn_lines(index, decoded->parsed->txn(), options);
    if (decoded->key.substr(0, options.key.size()) != options.key) return {};
    return kv_line(index, *decoded, options);
}

Printed run_watch(const CommandLine& options, lib::Client& client, TimePoint deadline,
                  const std::function<bool(const std::string&)>& emit) {
    return Watch(options, emit).run(client, deadline);
}

}  // namespace assent::ctl
