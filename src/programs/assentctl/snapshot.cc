// Transfers snapshots between a file and assentd.
#include "programs/assentctl/snapshot.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <nlohmann/json.hpp>
#include <optional>

#include "programs/assentctl/snapshot_file.h"

namespace assent::ctl {
namespace {

constexpr std::chrono::milliseconds kRestoreRetryDelay(250);
constexpr std::chrono::seconds kRestoreNoticeDelay(2);
constexpr uint64_t kChunkBytes = 256 << 10;
// The maximum number of bytes that may be sent but not yet acknowledged by assentd.
constexpr uint64_t kWindowBytes = 1 << 20;
constexpr std::chrono::minutes kStallTimeout(1);
constexpr std::chrono::hours kMaxTransferTime(24);

// The deadline of a transfer. Unless --timeout was given, any progress extends it, because a large
// snapshot can take a long time.
struct TransferDeadline {
    TimePoint end;
    // True if --timeout was given, in which case `end` never changes.
    bool is_fixed;
    TimePoint request_deadline() const { return is_fixed ? end : Clock::now() + kMaxTransferTime; }
    void record_progress() {
        if (!is_fixed) end = Clock::now() + kStallTimeout;
    }
};

// Sends `request` and returns its reply. `on_frame` handles each frame that arrives before the
// reply, and returns an error message to abort the transfer, or an empty string to continue.
pb::Reply run_transfer(lib::Client& client, pb::Request request, TransferDeadline& time_limit,
                       const std::function<std::string(const pb::ServerFrame&)>& on_frame) {
    std::optional<pb::Reply> final_reply;
    bool is_waiting_for_application = request.has_snapshot_restore();
    client.on_frame = [&](const pb::ServerFrame& frame) {
        is_waiting_for_application = false;
        time_limit.record_progress();
        const std::string error = final_reply ? "" : on_frame(frame);
        if (error.empty()) return;
        final_reply.emplace().set_code(pb::OTHER_ERROR);
        final_reply->set_reason(error);
        client.session.stop();
    };
    const auto on_reply = [&final_reply](pb::Reply&& reply) { final_reply = std::move(reply); };
    client.requests.submit(std::move(request), time_limit.request_deadline(), on_reply,
                           lib::ClientRequests::AllowRetry::no);
    if (!client.run(Clock::now() + kRestoreNoticeDelay,
                    [&] { return final_reply || !is_waiting_for_application; })) {
        fmt::print(stderr,
                   "assentctl: waiting for the application on this node. If it is not running, "
                   "start it now\n");
    }
    while (!final_reply && (time_limit.is_fixed || Clock::now() < time_limit.end))
        client.run(time_limit.is_fixed ? lib::kNever : time_limit.end,
                   [&final_reply] { return final_reply.has_value(); });
    if (!final_reply) {
        final_reply.emplace().set_code(pb::TIMED_OUT);
        final_reply->set_reason(
            "the transfer made no progress for one minute. Use -t SECONDS to wait longer");
        client.session.stop();
    }
    client.on_frame = nullptr;
    return std::move(*final_reply);
}

std::string format_snapshot_cluster_id(const SnapshotHeader& header) {
    return fmt::format("{:016x}{:016x}", header.cluster_high, header.cluster_low);
}

CommandOutput format_snapshot_header(const SnapshotHeader& header, const char* label,
                                     const CommandLine& options) {
    if (options.format == OutputFormat::json) {
        const Json json{
            {"schema", 1},           {"file", options.file},
            {"group", header.group}, {"cluster_id", format_snapshot_cluster_id(header)},
            {"index", header.index}, {"fencing_number", header.history.fencing_number},
            {"bytes", header.bytes}, {"checksum", fmt::format("{:08x}", header.checksum)}};
        return {ExitCode::done, dump_json(json) + "\n", ""};
    }
    return {ExitCode::done,
            fmt::format("{}: group {}, index {}, {} bytes, cluster {}\n", label, header.group,
                        header.index, header.bytes, format_snapshot_cluster_id(header)),
            ""};
}

CommandOutput save_snapshot(const CommandLine& options, lib::Client& client,
                            TransferDeadline& time_limit) {
    if (const pb::Reply connected = client.connect(time_limit.end); connected.code() != pb::DONE)
        return format_failure(connected, options);
    const assent_cluster_id_t cluster = client.requests.cluster();
    if (!cluster.high && !cluster.low)
        return format_failure(ExitCode::busy, "this node is not part of a cluster yet", options);
    time_limit.record_progress();
    SnapshotWriter writer(options.file, options.group);
    if (std::string error = writer.open(); !error.empty())
        return format_failure(ExitCode::error, error, options);
    pb::Request request;
    request.mutable_snapshot_save();
    const pb::Reply reply =
        run_transfer(client, std::move(request), time_limit, [&](const pb::ServerFrame& frame) {
            const pb::SnapshotChunk& chunk = frame.snapshot_chunk();
            if (!frame.has_snapshot_chunk()) return std::string();
            if (chunk.offset() != writer.header().bytes)
                return std::string("received the snapshot chunks out of order");
            std::string error = writer.append(chunk.data());
            pb::ClientFrame ack;
            ack.mutable_snapshot_taken()->set_id(chunk.id());
            ack.mutable_snapshot_taken()->set_bytes(writer.header().bytes);
            client.session.push(ack);
            return error;
        });
    if (reply.code() != pb::DONE) return format_failure(reply, options);
    const SnapshotHistory history{reply.point().epoch(), reply.point().digest(),
                                  reply.point().epoch_digest(), reply.point().skip_digest(),
                                  reply.point().fencing_number()};
    if (std::string error = writer.finish(cluster.high, cluster.low, reply.index(), history);
        !error.empty())
        return format_failure(ExitCode::error, error, options);
    return format_snapshot_header(writer.header(), "saved", options);
}

// Sends chunks from the offset `sent` up to `end_offset`, and advances `sent`. Returns an error
// message, or an empty string on success.
std::string send_chunks(lib::DaemonSession& session, const SnapshotReader& reader, uint64_t id,
                        uint64_t& sent, uint64_t end_offset) {
    while (sent < end_offset) {
        auto data = reader.read(sent, size_t(std::min(kChunkBytes, end_offset - sent)));
        if (!data) return data.error();
        if (data->empty()) return "the snapshot file was truncated during the transfer";
        pb::ClientFrame frame;
        frame.mutable_snapshot_chunk()->set_id(id);
        frame.mutable_snapshot_chunk()->set_offset(sent);
        sent += data->size();
        frame.mutable_snapshot_chunk()->set_data(std::move(*data));
        session.push(frame);
    }
    return {};
}

pb::Reply send_snapshot(lib::Client& client, TransferDeadline& time_limit,
                        const SnapshotReader& reader, const SnapshotHeader& header) {
    pb::Request request;
    pb::SnapshotRestoreRequest& restore_request = *request.mutable_snapshot_restore();
    restore_request.set_index(header.index);
    restore_request.set_bytes(header.bytes);
    restore_request.set_cluster_high(header.cluster_high);
    restore_request.set_cluster_low(header.cluster_low);
    if (header.history != SnapshotHistory()) {
        pb::HistoryPoint& point = *restore_request.mutable_point();
        point.set_index(header.index);
        point.set_epoch(header.history.epoch);
        point.set_digest(header.history.digest);
        point.set_epoch_digest(header.history.epoch_digest);
        point.set_skip_digest(header.history.skip_digest);
    }
    uint64_t sent = 0;
    pb::Reply reply =
        run_transfer(client, std::move(request), time_limit, [&](const pb::ServerFrame& frame) {
            const pb::SnapshotTaken& ack = frame.snapshot_taken();
            if (!frame.has_snapshot_taken()) return std::string();
            return send_chunks(client.session, reader, ack.id(), sent,
                               std::min(header.bytes, ack.bytes() + kWindowBytes));
        });
    if (reply.code() == pb::TIMED_OUT && sent == header.bytes) {
        reply.set_code(pb::UNKNOWN);
        reply.set_reason(
            "the entire snapshot was sent, but assentd has not yet confirmed that it was loaded. "
            "Run 'assentctl status'");
    }
    return reply;
}

// If this node does not belong to a cluster and --force was given, bootstraps a cluster from the
// snapshot and sets `bootstrapped`. Returns DONE if a cluster exists afterwards.
pb::Reply bootstrap_if_needed(lib::Client& client, TransferDeadline& time_limit,
                              const SnapshotHeader& header, const CommandLine& options,
                              bool& bootstrapped) {
    pb::Reply reply = client.connect(time_limit.end);
    const assent_cluster_id_t cluster = client.requests.cluster();
    if (reply.code() != pb::DONE || cluster.high || cluster.low) return reply;
    if (!options.force) {
        reply.set_code(pb::NEEDS_FORCE);
        reply.set_reason(
            "this node is not part of a cluster yet. Add --force to bootstrap a cluster from the "
            "snapshot on this node. The other nodes in the nodelist will then join automatically");
        return reply;
    }
    time_limit.record_progress();
    bootstrapped = true;
    pb::Request request;
    request.mutable_bootstrap()->set_force(true);
    request.mutable_bootstrap()->set_origin_high(header.cluster_high);
    request.mutable_bootstrap()->set_origin_low(header.cluster_low);
    request.mutable_bootstrap()->set_origin_index(header.index);
    request.mutable_bootstrap()->set_origin_digest(header.history.digest);
    request.mutable_bootstrap()->set_origin_fencing_number(header.history.fencing_number);
    request.mutable_bootstrap()->set_min_fencing_number(options.min_fencing_number);
    return run_transfer(client, std::move(request), time_limit,
                        [](const pb::ServerFrame&) { return std::string(); });
}

// Restores the snapshot. If the application detaches during the transfer, the transfer restarts
// from the beginning when it attaches again.
CommandOutput restore_snapshot(const CommandLine& options, lib::Client& client,
                               TransferDeadline& time_limit) {
    SnapshotReader reader;
    auto header = reader.open(options.file);
    if (!header) return format_failure(ExitCode::bad_data, header.error(), options);
    if (header->group != options.group)
        return format_failure(ExitCode::bad_data,
                              fmt::format("{} is a snapshot of group {}, not of group {}",
                                          options.file, header->group, options.group),
                              options);
    // Verifying the file may have taken a long time, so count it as progress.
    time_limit.record_progress();
    bool bootstrapped = false;
    pb::Reply reply = bootstrap_if_needed(client, time_limit, *header, options, bootstrapped);
    if (reply.code() != pb::DONE) return format_failure(reply, options);
    time_limit.record_progress();
    do {
        reply = send_snapshot(client, time_limit, reader, *header);
        if (reply.code() != pb::BUSY || time_limit.end - Clock::now() <= 2 * kRestoreRetryDelay)
            break;
        client.run(Clock::now() + kRestoreRetryDelay, [] { return false; });
    } while (true);
    if (reply.code() != pb::DONE) return format_failure(reply, options);
    CommandOutput output = format_snapshot_header(*header, "restored", options);
    if (!bootstrapped && header->history == SnapshotHistory()) {
        output.err =
            "assentctl: warning: the file does not record its history. If the cluster was restored "
            "from a backup older than this file, this node's data is now incorrect. In that case, "
            "save a new snapshot on another node and restore it on this one\n";
    }
    if (!bootstrapped && options.min_fencing_number) {
        output.err +=
            "assentctl: warning: --min-fencing-number had no effect, because the cluster already "
            "existed. Pass it to 'assentctl history new' instead\n";
    }
    if (options.format == OutputFormat::json) return output;
    output.out += bootstrapped
                      ? fmt::format(
                            "This node bootstrapped a new cluster from the snapshot. "
                            "Writes after index {} are not included\n",
                            header->index)
                      : fmt::format(
                            "The writes after index {} in this cluster's ledger were applied "
                            "again, so none of them was undone\n",
                            header->index);
    return output;
}

}  // namespace

CommandOutput run_snapshot(const CommandLine& options, lib::Client& client, TimePoint deadline) {
    TransferDeadline time_limit{deadline, options.has_timeout};
    if (options.subcommand == Subcommand::snapshot_save)
        return save_snapshot(options, client, time_limit);
    if (options.subcommand == Subcommand::snapshot_restore)
        return restore_snapshot(options, client, time_limit);
    auto header = SnapshotReader().open(options.file);
    if (!header) return format_failure(ExitCode::bad_data, header.error(), options);
    return format_snapshot_header(*header, "intact", options);
}

}  // namespace assent::ctl
