#include "admin/connections/backup_transfer.h"

#include <fmt/format.h>

#include <optional>

#include "admin/host/system.h"

namespace assent::admin {
namespace {

constexpr std::chrono::milliseconds kRestoreRetryDelay(250);
constexpr std::chrono::seconds kRestoreNoticeDelay(2);
constexpr uint64_t kChunkBytes = 256 << 10;
// The maximum number of bytes that may be sent but not yet acknowledged by assentd.
constexpr uint64_t kWindowBytes = 1 << 20;

// Sends `request` and returns its reply. `on_frame` handles each frame that arrives before the
// reply, and returns an error to abort the transfer.
pb::Reply run_transfer(lib::Client& client, pb::Request request, TransferDeadline& time_limit,
                       const std::function<Result<void>(const pb::ServerFrame&)>& on_frame) {
    std::optional<pb::Reply> final_reply;
    bool is_waiting_for_application = request.has_snapshot_restore();
    TimePoint next_notice = Clock::now() + kRestoreNoticeDelay;
    client.on_frame = [&](const pb::ServerFrame& frame) {
        is_waiting_for_application = false;
        time_limit.record_progress();
        if (Clock::now() >= next_notice) {
            next_notice = Clock::now() + kRestoreNoticeDelay;
            const uint64_t bytes =
                std::max(frame.snapshot_chunk().offset(), frame.snapshot_ack().bytes());
            fmt::print(stderr, "assentctl: group {}: {} MiB transferred\n", client.session.group(),
                       bytes >> 20);
        }
        const Result<void> result = final_reply ? Result<void>() : on_frame(frame);
        if (result) return;
        final_reply.emplace().set_code(pb::OTHER_ERROR);
        final_reply->set_reason(result.error());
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

// Sends chunks from the offset `sent` up to `end_offset`, and advances `sent`.
Result<void> send_chunks(lib::DaemonSession& session, const SnapshotReader& reader, uint64_t id,
                         uint64_t& sent, uint64_t end_offset) {
    while (sent < end_offset) {
        auto data = reader.read(sent, size_t(std::min(kChunkBytes, end_offset - sent)));
        if (!data) return Error{data.error()};
        if (data->empty()) return Error{"the snapshot file was truncated during the transfer"};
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
                        const SnapshotReader& reader, const SnapshotHeader& header, bool is_trial) {
    pb::Request request;
    *request.mutable_snapshot_restore() = describe_snapshot(header);
    request.mutable_snapshot_restore()->set_is_trial(is_trial);
    uint64_t sent = 0;
    pb::Reply reply =
        run_transfer(client, std::move(request), time_limit, [&](const pb::ServerFrame& frame) {
            const pb::SnapshotAck& ack = frame.snapshot_ack();
            if (!frame.has_snapshot_ack()) return Result<void>();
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

}  // namespace

pb::Reply wait_until_current(lib::Client& client, const TransferDeadline& time_limit) {
    constexpr std::chrono::seconds kMaxWait(5);
    pb::Reply reply = client.call(make_read_request(pb::LEVEL_BARRIER),
                                  time_limit.is_fixed ? time_limit.end : Clock::now() + kMaxWait);
    if (reply.code() == pb::DONE || reply.code() == pb::NOT_PERMITTED) return reply;
    reply.set_reason(
        fmt::format("this node's data of group {} may be outdated ({}). Repeat the command later "
                    "or on another node. 'assentctl backup --stale' saves the data as it is",
                    client.session.group(), reply.reason()));
    return reply;
}

pb::Reply stream_snapshot(lib::Client& client, TransferDeadline& time_limit,
                          const std::function<Result<void>(const std::string&)>& consume) {
    pb::Request request;
    request.mutable_snapshot_save();
    uint64_t received_bytes = 0;
    pb::Reply reply =
        run_transfer(client, std::move(request), time_limit, [&](const pb::ServerFrame& frame) {
            const pb::SnapshotChunk& chunk = frame.snapshot_chunk();
            if (!frame.has_snapshot_chunk()) return Result<void>();
            if (chunk.offset() != received_bytes)
                return Result<void>(Error{"received the snapshot chunks out of order"});
            Result<void> result = consume(chunk.data());
            pb::ClientFrame ack;
            ack.mutable_snapshot_ack()->set_id(chunk.id());
            ack.mutable_snapshot_ack()->set_bytes(received_bytes += chunk.data().size());
            client.session.push(ack);
            return result;
        });
    require_done(reply, "cannot save group " + client.session.group());
    return reply;
}

SnapshotHeader save_snapshot(lib::Client& client, TransferDeadline& time_limit,
                             const std::string& path) {
    const std::string failed_action = "cannot save group " + client.session.group();
    time_limit.record_progress();
    require_done(client.connect(time_limit.end), failed_action);
    const assent_cluster_id_t cluster = client.requests.cluster();
    if (!cluster.high && !cluster.low)
        throw Failure(failed_action + ": this node is not part of a cluster yet", pb::BUSY);
    SnapshotWriter writer(path, client.session.group());
    require_success(writer.open());
    const pb::Reply reply = stream_snapshot(client, time_limit, [&writer](const std::string& data) {
        return writer.append(data);
    });
    const SnapshotHistory history{reply.point().epoch(),
                                  reply.point().digest(),
                                  reply.point().epoch_digest(),
                                  reply.point().skip_digest(),
                                  reply.point().fencing_number(),
                                  reply.point().application_version()};
    require_success(writer.finish(cluster.high, cluster.low, reply.index(), history));
    return writer.header();
}

pb::SnapshotRestoreRequest describe_snapshot(const SnapshotHeader& header) {
    pb::SnapshotRestoreRequest snapshot;
    snapshot.set_index(header.index);
    snapshot.set_bytes(header.bytes);
    snapshot.set_cluster_high(header.cluster_high);
    snapshot.set_cluster_low(header.cluster_low);
    if (header.history == SnapshotHistory()) return snapshot;
    pb::HistoryPoint& point = *snapshot.mutable_point();
    point.set_index(header.index);
    point.set_epoch(header.history.epoch);
    point.set_digest(header.history.digest);
    point.set_epoch_digest(header.history.epoch_digest);
    point.set_skip_digest(header.history.skip_digest);
    point.set_fencing_number(header.history.fencing_number);
    point.set_application_version(header.history.application_version);
    return snapshot;
}

pb::Reply load_snapshot(lib::Client& client, TransferDeadline& time_limit,
                        const SnapshotReader& reader, const SnapshotHeader& header, bool is_trial) {
    time_limit.record_progress();
    for (;;) {
        pb::Reply reply = send_snapshot(client, time_limit, reader, header, is_trial);
        if (reply.code() != pb::BUSY || time_limit.end - Clock::now() <= 2 * kRestoreRetryDelay)
            return reply;
        client.run(Clock::now() + kRestoreRetryDelay, [] { return false; });
    }
}

}  // namespace assent::admin
