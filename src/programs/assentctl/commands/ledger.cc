#include "programs/assentctl/commands/ledger.h"

#include <fmt/format.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "base/failure.h"
#include "base/hex.h"
#include "ledger/replay.h"
#include "wire/entry_codec.h"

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

// Returns the last column of an entry's line in a dump, including the leading tab.
std::string format_stamp(const Entry& entry) {
    if (!entry.stamp) return {};
    return fmt::format(", stamped at {}.{:06} from node {}, application version {}",
                       entry.stamp->time_us / 1'000'000, entry.stamp->time_us % 1'000'000,
                       entry.stamp->node.value, entry.stamp->version);
}

std::string format_entry_details(const Entry& entry) {
    if (entry.kind == EntryKind::write) {
        return fmt::format("\t{} bytes from client {}, sequence {}{}", entry.data.size(),
                           format_client_id(
                               ClientIdParts{entry.client.created_at.value, entry.client.random}),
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

std::string format_entry(const Entry& entry, const CommandLine& options) {
    if (options.format == OutputFormat::text)
        return fmt::format("{}\t{}\t{}{}\n", entry.index.value, entry.epoch.value,
                           entry_kind_name(entry.kind), format_entry_details(entry));
    Json json{{"index", entry.index.value},
              {"epoch", entry.epoch.value},
              {"kind", entry_kind_name(entry.kind)},
              {"fencing_number", entry.fencing_number}};
    if (entry.kind == EntryKind::skip)
        json["skips"] = {{"index", entry.skip.index.value}, {"step", entry.skip.step}};
    if (entry.kind == EntryKind::write) {
        json["client"] =
            format_client_id(ClientIdParts{entry.client.created_at.value, entry.client.random});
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
std::string format_truncation(const ledger::RecordHeader& header, const CommandLine& options) {
    const char* description =
        header.kind == RecordKind::truncate ? "truncated from here" : "restarts after this index";
    if (options.format == OutputFormat::text)
        return fmt::format("{}\t{}\t{}\n", header.index, header.epoch, description);
    return dump_json(Json{{"index", header.index},
                          {"epoch", header.epoch},
                          {"kind", ledger::name_of(header.kind)}}) +
           "\n";
}

CommandOutput format_verify_result(const ledger::Outline& outline, uint64_t bytes,
                                   const CommandLine& options) {
    if (options.format == OutputFormat::json) {
        const Json json{{"schema", 1},
                        {"outcome", "whole"},
                        {"first", outline.first.value},
                        {"last", outline.last.index.value},
                        {"epoch", outline.last.epoch.value},
                        {"bytes", bytes}};
        return {ExitCode::done, dump_json(json) + "\n", ""};
    }
    return {ExitCode::done,
            fmt::format("intact: entries {} to {}, last epoch {}, {} bytes of records\n",
                        outline.first.value, outline.last.index.value, outline.last.epoch.value,
                        bytes),
            ""};
}

std::string find_ledger_directory(const CommandLine& options) {
    const std::filesystem::path state_directory = "/var/lib/assent";
    std::vector<std::string> directories;
    std::error_code error;
    for (std::filesystem::directory_iterator entry(state_directory, error), end;
         !error && entry != end; entry.increment(error)) {
        // The name of a group never contains a dot.
        if (!entry->path().has_extension() &&
            std::filesystem::exists(entry->path() / "state-a", error))
            directories.push_back(entry->path());
    }
    if (!options.has_group && directories.size() == 1) return directories.front();
    return state_directory / options.group;
}

}  // namespace

CommandOutput run_ledger(const CommandLine& options,
                         const std::function<bool(const std::string&)>& emit,
                         const std::function<void(uint64_t bytes)>& progress) {
    struct PrintError {
        int error;
    };
    const bool is_dump = options.subcommand == Subcommand::ledger_dump;
    const std::string directory =
        options.file.empty() ? find_ledger_directory(options) : options.file;
    uint64_t bytes = 0;
    const auto visit = [&](const ledger::Segment&, uint32_t, const ledger::RecordHeader& header,
                           std::string_view payload) {
        bytes += ledger::record_bytes(header.payload_size);
        if (progress) progress(bytes);
        std::string line;
        if (header.kind == RecordKind::entry) {
            // The record's checksum is valid, so an entry that cannot be decoded was written
            // incorrectly.
            const auto entry = wire::decode_entry(payload);
            if (!entry)
                throw Failure(fmt::format("cannot decode entry {} in {}: {}", header.index,
                                          directory, entry.error()));
            if (is_dump) line = format_entry(**entry, options);
        } else if (is_dump &&
                   (header.kind == RecordKind::truncate || header.kind == RecordKind::begin)) {
            line = format_truncation(header, options);
        }
        if (!line.empty() && !emit(line)) throw PrintError{errno};
    };
    try {
        const ledger::ReplayResult replayed =
            ledger::inspect_ledger(ledger::posix_env(), directory, visit);
        return is_dump ? CommandOutput() : format_verify_result(replayed.outline, bytes, options);
    } catch (const PrintError& print_error) {
        return format_failure(ExitCode::error,
                              fmt::format("cannot print the complete dump: {}",
                                          std::strerror(print_error.error)),
                              options);
    } catch (const Failure& failure) {
        const bool is_locked = failure.exit_code() == int(ExitCode::busy);
        return format_failure(is_locked ? ExitCode::busy : ExitCode::bad_data, failure.what(),
                              options);
    }
}

}  // namespace assent::ctl
