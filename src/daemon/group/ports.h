// The interfaces through which a group reaches the outside world. src/daemon/assentd has the real
// implementations, and tests/sim has simulated ones.
// Slow operations are asynchronous. They complete later by calling the Group or the given callback,
// and never from within the call that started them.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/failure.h"
#include "common/status/status.h"
#include "consensus/core/update.h"
#include "daemon/app/lease.h"
#include "proto/client.pb.h"
#include "proto/peer.pb.h"

namespace assent::ports {

struct User {
    // A human-readable name that is the same in all sessions of the user.
    std::string name;
    // Whether the user may use the capacity that is reserved for trusted users.
    bool is_trusted = false;
};

// The write or step that an attached application is applying.
struct ApplicationStep {
    // The index is 0 if the application is not applying a write.
    WriteStep position;
    // The application's description of the step, in printable ASCII. It may be empty.
    std::string name{};
    // The ID of the query that the application is running, or 0.
    uint64_t query = 0;
};

// The memory in which an attached application records its current step.
class ProgressPage {
  public:
    virtual ~ProgressPage() = default;
    // Returns the contents, which remain readable after the application has exited.
    virtual ApplicationStep read() const = 0;
};

// The client sessions on this host, identified by number. Sending to a closed session is not an
// error; the message is dropped.
class Clients {
  public:
    virtual ~Clients() = default;
    // Completes the request whose ID is in the reply.
    virtual void reply(uint64_t session, const pb::Reply& reply) = 0;
    // Completes `request` with a reply that has no ID yet.
    void complete(uint64_t session, uint64_t request, pb::Reply message) {
        message.set_id(request);
        reply(session, message);
    }
    // Sends an intermediate frame of a request that has not been completed yet.
    virtual void send(uint64_t session, uint64_t request, const pb::ServerFrame& frame) = 0;
    // Sends a serialized pb::Watched without its request ID, so that several watches can share the
    // same bytes.
    virtual void send(uint64_t session, uint64_t request,
                      const std::shared_ptr<const std::string>& watched) = 0;
    // Sends a message to an attached application.
    virtual void send(uint64_t session, pb::ToApplication&& message) = 0;
    // Returns the number of bytes that are queued for the session.
    virtual size_t queued_bytes(uint64_t session) const = 0;
    virtual User user_of(uint64_t session) const = 0;
    // Returns the process of a session on the Unix socket, or 0 if it is unknown.
    virtual pid_t pid_of(uint64_t /*session*/) const { return 0; }
    virtual void close(uint64_t session, pb::Code code, const std::string& reason) = 0;
    // Shares a new progress page with a session whose AttachReply has not been queued yet. Returns
    // null if that is not possible.
    virtual std::unique_ptr<ProgressPage> share_progress_page(uint64_t /*session*/) {
        return nullptr;
    }
    // Gives the session's client the lock `number` of `group`, unless the session already has a
    // lock. The client holds it until it closes its handle or exits, even if the daemon restarts.
    virtual Result<void> share_member_lock(uint64_t /*session*/, const std::string& /*group*/,
                                           uint64_t /*number*/) {
        return {};
    }
    // Returns false only if no client holds that lock.
    virtual bool is_member_lock_held(const std::string& /*group*/, uint64_t /*number*/) const {
        return false;
    }
};

// The connections to the other nodes, one per node.
class Peers {
  public:
    virtual ~Peers() = default;
    // Sends an encoded protocol message (wire/message_codec.h). The message is dropped for a node
    // that is not connected or whose send queue is full.
    virtual void send(const std::vector<NodeId>& to, std::string message) = 0;
    // Sends a serialized pb::Forwarded. Returns false if the node is not connected or its send
    // queue is full.
    virtual bool forward(NodeId to, std::string forwarded) = 0;
    // Like forward(), but the message may overtake messages that are already queued for the node.
    virtual bool forward_urgent(NodeId to, std::string forwarded) {
        return forward(to, std::move(forwarded));
    }
    // Returns whether a reply from `node` can reach this node. A node that cannot accept
    // connections can send requests but never receives replies.
    virtual bool can_receive_from(NodeId node) const = 0;
    virtual std::vector<status::Link> connections() const = 0;
};

// Corosync's closed process group (CPG). It delivers messages to all members, including this node,
// in the same order.
class Multicast {
  public:
    virtual ~Multicast() = default;
    virtual void send(std::string message) = 0;
};

// Identifies a queue of ledger reads. A peer's value is first_peer plus its node ID. The
// subscribers use the values from first_subscriber on, and the listeners from first_listener on.
enum class Reader : uint64_t {
    first_peer = 0,
    application = uint64_t(1) << 32,
    watchers,
    write_gap,
    last_backup,
    dispute,
    backlog,
    first_subscriber,
    first_listener = uint64_t(2) << 32
};

// The ledger's sizes and limits, mainly for the status output.
struct LedgerStats {
    uint64_t fsync_p99_us = 0;
    uint64_t kept_bytes = 0;
    // The amount of data that is retained for offline nodes.
    uint64_t retain_bytes = 0;
    uint64_t quota_bytes = 0;
    // The free space on the ledger's file system at the last measurement.
    uint64_t free_bytes = 0;
    // The index of the newest compaction point. The ledger itself no longer needs the entries up to
    // this index.
    Index compaction_point;
    // Whether the oldest entries are kept for a reason other than retain_bytes.
    bool exceeds_retention = false;
    // Whether disk space is so low that few or no entries are retained for offline nodes.
    bool is_space_low = false;
    // The directories of quarantined data, oldest first.
    std::vector<std::string> quarantined{};
    // The directories of the data that restores have replaced, oldest first.
    std::vector<std::string> replaced{};
    // Whether the disk is so full that the ledger stores no further writes.
    bool is_space_exhausted = false;
    // See ledger::LedgerStats.
    Index backlog_held_upto{};
};

// A range of decided entries, (after, upto], that contains no confirmed write. An application that
// has applied index `after` or a later one does not need any of these entries.
struct WriteGap {
    Index after;
    Index upto;

    // Returns `upto` if `index` lies within the gap or immediately before it, and `index`
    // otherwise.
    Index extend(Index index) const { return index >= after && index < upto ? upto : index; }
};

class Ledger {
  public:
    virtual ~Ledger() = default;
    // Starts writing `unit` to disk. The group receives event::Persisted once the data is durable.
    virtual void submit(Persist&& request) = 0;
    // read() delivers the entries from `from` to at most `upto`. It delivers as many as fit into
    // `max_bytes`, but at least one, unless `from` is above `upto`. A newer read by the same reader
    // may replace a pending one, whose callback is then never called.
    using ReadFn = std::function<void(Result<std::vector<EntryPtr>>&&)>;
    virtual void read(Reader reader, Index from, Index upto, uint64_t max_bytes, ReadFn done) = 0;
    // Returns the lowest index that read() can return, or the next index if the ledger is empty.
    virtual Index first() const = 0;
    // Allows the ledger to drop the entries up to `applied`, and requires it to keep all later
    // ones. After this call, first() reflects which of those entries still exist.
    virtual void release(Index applied) = 0;
    // See the methods of ledger::Ledger that have these names. The read is queued like read().
    using PointFn = std::function<void(CompactionPointPtr)>;
    virtual void retain_backlog(std::optional<Index> /*after*/) {}
    virtual uint64_t measure_backlog(Index /*after*/) const { return 0; }
    // NOLINTNEXTLINE(performance-unnecessary-value-param): the overrides keep the callback.
    virtual void read_backlog_point(Reader /*peer*/, PointFn /*done*/) {}
    // Persistently records how the application's state differs from that of the other nodes. An
    // empty string clears the record.
    virtual void record_divergence(const std::string& reason) = 0;
    // Stores the dispute in the background, in place of the previous one (rule R33).
    virtual void record_dispute(const pb::ResultDispute& /*dispute*/) {}
    // Persistently records that an attached application's store contains entries of an abandoned
    // history, starting at index `from`. A value of 0 clears the record. Returns whether the record
    // is durable; a full disk can prevent that.
    virtual bool record_invalid_from(Index from) = 0;
    // Stores the gap in the background, in place of the previous gap. The caller retries if
    // recorded_gap() does not change.
    virtual void record_gap(const WriteGap& gap) = 0;
    // Returns the newest gap that is durable. It survives restarts.
    virtual WriteGap recorded_gap() const = 0;
    // Marks the current data for quarantine. The next time the daemon starts, it moves the data out
    // of the way and begins with an empty ledger. That ledger is a new voter, unless `rejoin_state`
    // gives it the identity of the current one (rule R24).
    virtual void request_quarantine(const std::string& reason,
                                    const std::optional<NodeState>& rejoin_state) = 0;
    // Destroys the group soon after the current batch. Then quarantines the group's data and stores
    // `record`, a serialized pb::RetirementRecord, as one atomic step, and starts an empty group.
    virtual void retire(const std::string& record) = 0;
    // Durably replaces the retirement record, and keeps the data. A failure is only logged.
    virtual void record_retirement(const std::string& record) = 0;
    // Stores the time of the latest backup, in milliseconds since 1970, in the background.
    virtual void record_backup(int64_t /*wall_ms*/) {}
    virtual LedgerStats stats() const = 0;
};

// The connections to the arbiters of one group (rule R13). Connection changes and responses reach
// the core as events.
class Arbiters {
  public:
    virtual ~Arbiters() = default;
    // Maintains connections to exactly these addresses.
    virtual void set_addresses(const std::vector<std::string>& addresses) = 0;
    virtual void send_request(const ClusterId& cluster, const OutgoingArbiterRequest& request) = 0;
    // Measures the packet loss on the paths to the arbiters again (see LossMeter).
    virtual void measure_loss() {}
    // Sets the fields that describe a conflict with a clone or a successor of this cluster.
    virtual void fill_status(status::Arbiter&) const {}
};

// Monitors processes on this host, for client leases that end when their process exits.
class Processes {
  public:
    virtual ~Processes() = default;
    virtual BootIdentity boot() const = 0;
    // Arranges for one call to Group::on_process_exited() when the process exits, if that can be
    // detected. Watching a process that is already watched has no effect.
    virtual void watch(uint32_t pid) = 0;
    virtual void unwatch(uint32_t pid) = 0;
};

class Clock {
  public:
    virtual ~Clock() = default;
    // Returns CLOCK_MONOTONIC_RAW in microseconds.
    virtual int64_t raw_us() const = 0;
    // Returns the milliseconds since the Unix epoch. This clock is never used for timeouts.
    virtual int64_t wall_ms() const { return 0; }
    // Returns the same clock in microseconds, which is used to timestamp writes.
    virtual int64_t wall_us() const { return wall_ms() * 1000; }
    // Schedules a call to Group::on_timer() at `raw_us`, replacing the previous schedule. kNever
    // cancels the timer.
    virtual void wake_at(int64_t raw_us) = 0;
    // Requests another batch immediately after the current one.
    virtual void wake_now() = 0;
};

}  // namespace assent::ports

namespace assent {

class ApplicationThread;

struct Ports {
    ports::Clients& clients;
    ports::Peers& peers;
    ports::Multicast& multicast;
    ports::Ledger& ledger;
    ports::Clock& clock;
    // The thread of the built-in application, or null if the application is attached.
    ApplicationThread* application = nullptr;
    // Null if arbiters are not available.
    ports::Arbiters* arbiters = nullptr;
    // Null if processes cannot be monitored.
    ports::Processes* processes = nullptr;
};

}  // namespace assent
