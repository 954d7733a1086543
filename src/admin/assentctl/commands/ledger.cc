// Implements the subcommands of `debug ledger`. `verify` and `dump` read the ledger files directly,
// so assentd must be stopped. Neither command modifies the files.
#include <fmt/format.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "admin/assentctl/output/output.h"
#include "admin/assentctl/output/status_text.h"
#include "admin/assentctl/table.h"
#include "common/base/hex.h"
#include "common/settings/config.h"
#include "consensus/ledger/replay.h"

namespace assent::ctl {
namespace {

using ledger::RecordKind;

const char* entry_kind_name(EntryKind kind) {
    switch (kind) {
        case EntryKind::write: return "write";
        case EntryKind::epoch: return "epoch";
        case EntryKind::config: return "config";
        case EntryKind::cancel: return "cancel";
        case EntryKind::history: return "history";
        case EntryKind::skip: return "skip";
        case EntryKind::loss: return "loss";
        case EntryKind::members: return "members";
    }
    return "unknown";
}

std::string format_cluster_id(const ClusterId& id) {
    return format_hex(id.high) + format_hex(id.low);
}

std::string format_voter_ids(const std::vector<Voter>& voters) {
    std::string text;
    for (const Voter& voter : voters)
        text += fmt::format("{}{}", text.empty() ? "" : ", ", voter.node.value);
    return text;
}

std::string format_stamp(const Entry& entry) {
    if (!entry.stamp) return {};
    return fmt::format(", stamped at {}.{:06} from node {}, application version {}",
                       entry.stamp->time_us / 1'000'000, entry.stamp->time_us % 1'000'000,
                       entry.stamp->node.value, entry.stamp->version);
}

// Returns the last column of an entry's line in a dump, including the leading tab.
std::string format_entry_details(const Entry& entry) {
    if (entry.kind == EntryKind::write) {
        return fmt::format("\t{} bytes from client {}, sequence {}{}", entry.data.size(),
                           format_client_id(
                               {entry.client.creation_index.value, entry.client.random}),
                           entry.sequence, format_stamp(entry));
    }
    if (entry.kind == EntryKind::cancel)
        return fmt::format("\tcancels entry {}: {}", entry.cancel.index.value, entry.data);
    if (entry.kind == EntryKind::skip) return "\tskips " + to_string(entry.skip);
    if (entry.kind == EntryKind::history)
        return fmt::format("\tfencing number {}", entry.fencing_number);
    if (entry.kind == EntryKind::loss) {
        return entry.loss ? "\tconfirmed entries up to " + to_string(entry.loss->last.position) +
                                " were lost"
                          : "\tacknowledges the earlier losses";
    }
    if (entry.kind == EntryKind::members)
        return fmt::format("\t{} members", entry.member_ids->size());
    if (entry.kind != EntryKind::config) return {};
    const Config& config = *entry.config;
    std::string text = fmt::format("\tvoters {}", format_voter_ids(config.voters));
    if (!config.outgoing.empty())
        text += fmt::format(", outgoing voters {}", format_voter_ids(config.outgoing));
    if (config.ancestor.cluster)
        text += fmt::format(", bootstrapped from cluster {} at index {}",
                            format_cluster_id(config.ancestor.cluster),
                            config.ancestor.last_index.value);
    return text;
}

std::string format_entry(const Entry& entry, bool is_json) {
    if (!is_json)
        return fmt::format("{}\t{}\t{}{}\n", entry.index.value, entry.epoch.value,
                           entry_kind_name(entry.kind), format_entry_details(entry));
    Json json{{"index", entry.index.value},
              {"epoch", entry.epoch.value},
              {"kind", entry_kind_name(entry.kind)},
              {"fencing_number", entry.fencing_number}};
    if (entry.kind == EntryKind::skip)
        json["skips"] = {{"index", entry.skip.index.value}, {"step", entry.skip.step}};
    if (entry.kind == EntryKind::write) {
        json["client"] = format_client_id({entry.client.creation_index.value, entry.client.random});
        json["sequence"] = entry.sequence;
        if (entry.stamp) {
            json["stamp"] = {{"time_us", entry.stamp->time_us},
                             {"node", entry.stamp->node.value},
                             {"version", entry.stamp->version}};
        }
        add_bytes(json, "data", entry.data);
    }
    if (entry.kind == EntryKind::cancel) {
        json["target"] = entry.cancel.index.value;
        json["reason"] = entry.data;
    }
    if (entry.config) json["cluster_id"] = format_cluster_id(entry.config->cluster);
    return dump_json(json) + "\n";
}

// Formats a `truncate` or `begin` record, which invalidates entries that precede it in the files.
// The same index can therefore appear again later in the dump.
std::string format_truncation(const ledger::RecordHeader& header, bool is_json) {
    const char* description =
        header.kind == RecordKind::truncate ? "truncated from here" : "restarts after this index";
    if (!is_json) return fmt::format("{}\t{}\t{}\n", header.index, header.epoch, description);
    return dump_json(Json{{"index", header.index},
                          {"epoch", header.epoch},
                          {"kind", ledger::name_of(header.kind)}}) +
           "\n";
}

Output format_verify_result(const ledger::Outline& outline, uint64_t bytes) {
    return {fmt::format("intact: entries {} to {}, last epoch {}, {} bytes of records\n",
                        outline.first.value, outline.last.index.value, outline.last.epoch.value,
                        bytes),
            {{"outcome", "whole"},
             {"first", outline.first.value},
             {"last", outline.last.index.value},
             {"epoch", outline.last.epoch.value},
             {"bytes", bytes}}};
}

std::string find_ledger_directory(const admin::Session& session) {
    const std::filesystem::path state_directory = "/var/lib/assent";
    std::vector<std::string> directories;
    std::error_code error;
    for (std::filesystem::directory_iterator entry(state_directory, error), end;
         !error && entry != end; entry.increment(error)) {
        // The name of a group never contains a dot.
        if (!entry->path().has_extension() && entry->path().filename() != kSettingsGroup &&
            std::filesystem::exists(entry->path() / "state-a", error))
            directories.push_back(entry->path());
    }
    if (!session.has_group && directories.size() == 1) return directories.front();
    return state_directory / session.group;
}

struct ReadLedger : Command {
    explicit ReadLedger(bool dumps) : is_dump(dumps) {}
    const bool is_dump;
    std::string directory;

    void declare(Arguments& arguments) override {
        arguments.add_text("--dir DIRECTORY", directory,
                           "the ledger's directory (default: /var/lib/assent/GROUP)");
    }
    const char* advise(ExitCode code) const override {
        return code == ExitCode::busy ? "Stop assentd on this host first" : nullptr;
    }

    Output run(Context& context) override try {
        if (directory.empty()) directory = find_ledger_directory(context.session);
        const bool shows_progress = ::isatty(STDERR_FILENO);
        TimePoint last_notice = Clock::now();
        uint64_t bytes = 0;
        const auto visit = [&](const ledger::Segment&, uint32_t, const ledger::RecordHeader& header,
                               std::string_view payload) {
            bytes += ledger::record_bytes(header.payload_size);
            if (shows_progress && Clock::now() - last_notice >= std::chrono::seconds(2)) {
                last_notice = Clock::now();
                fmt::print(stderr, "assentctl: {} MiB read\n", bytes >> 20);
            }
            const std::string line = format_record(header, payload, context.is_json());
            if (!line.empty() && !context.emit(line)) throw PrintError{errno};
        };
        const ledger::ReplayResult replayed =
            ledger::inspect_ledger(ledger::posix_env(), directory, visit);
        return is_dump ? Output() : format_verify_result(replayed.outline, bytes);
    } catch (const PrintError& failure) {
        return make_error(ExitCode::error, fmt::format("cannot print the complete dump: {}",
                                                       std::strerror(failure.error)));
    } catch (const Failure& failure) {
        const bool is_locked = failure.exit_code() == int(ExitCode::busy);
        return make_error(is_locked ? ExitCode::busy : ExitCode::bad_data, failure.what());
    }

    struct PrintError {
        int error;
    };

    // Returns the record's lines in the dump, or an empty string.
    std::string format_record(const ledger::RecordHeader& header, std::string_view payload,
                              bool is_json) const {
        if (is_dump && (header.kind == RecordKind::truncate || header.kind == RecordKind::begin))
            return format_truncation(header, is_json);
        if (header.kind != RecordKind::entry) return "";
        // The record's checksum is valid, so an entry that cannot be decoded was written
        // incorrectly.
        const auto run = ledger::decode_entries(header, payload);
        if (!run)
            throw Failure(fmt::format("cannot decode entry {} in {}: {}", header.index, directory,
                                      run.error()));
        if (!is_dump) return "";
        std::string lines;
        for (const EntryPtr& entry : *run) lines += format_entry(*entry, is_json);
        return lines;
    }
};

struct ShowLedger : Command {
    Output run(Context& context) override {
        const pb::Reply reply = context.request_status();
        Output output{format_ledger_status(require_status(reply))};
        Json all = require_document(reply);
        for (const char* field : {"group", "node", "index", "ledger"})
            output.json[field] = all[field];
        return output;
    }
};

}  // namespace

std::unique_ptr<Command> make_ledger_status() { return std::make_unique<ShowLedger>(); }
std::unique_ptr<Command> make_ledger_verify() { return std::make_unique<ReadLedger>(false); }
std::unique_ptr<Command> make_ledger_dump() { return std::make_unique<ReadLedger>(true); }

}  // namespace assent::ctl
