// A node's simulated disk. It runs the real ledger store and recovery on an in-memory file system
// that injects faults, on virtual time. Like the ledger thread, it batches the requests that arrive
// during a sync into the next sync.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "consensus/core/event.h"
#include "consensus/core/update.h"
#include "consensus/ledger/store.h"
#include "consensus/repair/damaged_ledger.h"
#include "consensus/repair/scrubber.h"
#include "random.h"
#include "schedule.h"
#include "tests/support/memory_env.h"

namespace assent::sim {

// The logical contents of a ledger, including the entries that compaction has removed.
struct DiskContent {
    NodeState state;
    std::vector<EntryPtr> entries;  // index 1 first
    Index accepted_index;
};

class Disk {
  public:
    // The way in which a disk event terminated the daemon or its host.
    enum class ExitCause { failure, kill, power };
    struct Hooks {
        // Called for each synced request, in order.
        std::function<void(const Persist&)> synced;
        // Called after each batch with the sequence number of its last request.
        std::function<void(PersistSeq)> completed;
        std::function<void(ExitCause, const std::string&)> on_exit;
        std::function<void(DiskSpace)> space;
        // Called before and after a write for which the ledger should prefer small write calls.
        std::function<void(bool)> small_writes = {};
        // Returns the decided entries up to an index, for ledgers that have compacted or never had
        // them.
        std::function<std::vector<EntryPtr>(Index last_index)> decided = {};
        // Returns the peers' responses to a request for the entries that damage has destroyed.
        std::function<std::vector<repair::Response>(const repair::Request&)> ask_peers = {};
    };
    // All random choices derive from `seed`.
    Disk(Schedule& schedule, uint64_t seed, NodeId node, Span latency, uint64_t segment_bytes,
         Hooks hooks);

    struct OpenResult {
        bool open = false;
        // The ledger is permanently refused. If this is false, a later start may succeed.
        bool refused = false;
        std::string reason;
        DiskContent content;
        CompactionPointPtr compaction_point;
        uint64_t start_number = 0;
        // Injected damage has destroyed synced records, which amounts to a rollback.
        bool lost_data = false;
        // A violation of I9: synced data is missing, or an undamaged ledger was refused.
        std::string violation;
    };
    // Runs recovery, as the daemon does when it starts. `fresh` is the ID to use if a new ledger
    // must be created.
    OpenResult open(LedgerId fresh);
    // Responds to a peer whose ledger is damaged. The disk does not have to be open.
    repair::Response respond(const repair::Request& request) const;
    // Sets the state of the next ledger that open() creates. See LedgerOptions::initial_state.
    void set_initial_state(const std::optional<NodeState>& state) {
        options_.initial_state = state;
    }
    // The following methods require an open disk.
    void submit(Persist unit);
    void release(Index applied) { store_->release(applied); }
    void retain_backlog(std::optional<Index> after) { store_->retain_backlog(after); }
    uint64_t measure_backlog(Index after) const { return store_->measure_backlog(after); }
    CompactionPointPtr read_backlog_point() const { return store_->read_backlog_point(); }
    Index backlog_held_upto() const { return store_->backlog_held_upto(); }
    // Returns the first index of the ledger. If it is closed, that is the last known value.
    Index first() const { return store_ ? store_->first() : first_at_close_; }
    Index compaction_point() const { return store_->outline().compaction_point.index; }
    // Reads entries like the real ledger. The daemon exits if an existing entry is unreadable.
    Result<std::vector<EntryPtr>> read(Index from, Index last_index, uint64_t max_bytes);
    // Returns all readable entries starting at `from`.
    std::vector<EntryPtr> stored(Index from);

    // Simulates the exit of the process. Unsynced writes survive in the page cache.
    void kill();
    // Simulates a power loss, which discards the watermark and some or all unsynced data.
    void power_loss();

    // Fault injection.
    void slow_down(uint64_t factor) { factor_ = factor; }
    void hang(int64_t for_us) { hangs_until_ = schedule_.now() + for_us; }
    int64_t remaining_hang_us() const {
        return std::max<int64_t>(0, hangs_until_ - schedule_.now());
    }
    void fail(ledger::FaultEnv::Op op, uint64_t nth) { env_.fail(op, nth); }
    // Leaves only `space` bytes free for `for_us` microseconds. The ledger waits for space
    // meanwhile.
    void fill(uint64_t space, int64_t for_us);
    // Reports the free space if it has changed. After a start, it counts as sufficient until this
    // call.
    void check_space();
    // Sets the state that check_space() has last reported, which a memory snapshot includes.
    void set_reported_space(DiskSpace space) { space_ = space; }
    // Kills the process or cuts the power just before the nth file operation from now.
    void crash_at(uint64_t nth, ExitCause cause);
    // Schedules a second crash, counted from the one that crash_at() scheduled.
    void crash_again_at(uint64_t nth, ExitCause cause) { next_crash_ = {nth, cause}; }
    // Cuts the power when a batch of several entries is written but not synced, leaving holes in
    // it.
    void lose_a_batch() { loses_batch_ = true; }
    // Makes the nth write of each following start fail, using one element of `nth` per start.
    void fail_starts(std::vector<uint64_t> nth) { failing_starts_ = std::move(nth); }
    // Flips a bit or destroys a 4 KiB block of durable data in a file whose path contains
    // `in_path`. Returns a description of the damage, or an empty string if nothing was damaged.
    std::string damage(std::string_view in_path = {});
    // Returns true from damage() until the ledger has been opened or scrubbed without a finding.
    bool is_damaged() const { return damaged_; }
    // Returns whether the running node reports damage that it has failed to repair in place.
    bool reports_damage() const { return damaged_ && scrubber_ && !scrubber_->damage().empty(); }
    // Ends all injected faults. Existing damage remains.
    void clear_faults();
    // Replaces the disk with an empty one. The daemon must be stopped.
    void wipe();
    // A backup of the disk's durable data. It can be restored only while the daemon is stopped.
    struct Copy {
        std::map<std::string, std::string> files;
        DiskContent synced;
        std::vector<Persist> unsynced;
        bool is_damaged = false;
    };
    Copy copy() const;
    bool is_busy() const { return busy_ || !queue_.empty() || !unsynced_.empty(); }
    void restore(const Copy& copy);
    // Returns the contents that have been reported as synced.
    const DiskContent& synced() const { return synced_; }

  private:
    // Thrown from a file operation to simulate a crash.
    struct SimulatedCrash {};
    void operation(ledger::FaultEnv::Op op, const std::string& path);
    ExitCause consume_crash();
    void report_exit(ExitCause cause, const std::string& reason);
    void find_stale_records();
    struct FileOffset {
        std::string path;
        uint64_t offset;
    };

    void work();
    void sync();
    void prepare();
    void schedule_step(void (Disk::*step)());
    void discard_process_state();
    bool is_full() const { return schedule_.now() < full_until_; }
    void free_space();
    bool wait_for_space();
    int64_t blocked_for_us() const {
        return std::max(remaining_hang_us(),
                        waiting_for_space_ ? full_until_ - schedule_.now() : 0);
    }
    bool can_prepare() const {
        return store_->needs_next_segment() && (store_->shortage_reason().empty() || !is_full());
    }
    // Runs a store operation. If it fails, notifies the owner of the disk and returns false.
    template <typename F> bool run_operation(F&& operation);
    void apply_request(DiskContent& content, const Persist& unit) const;
    void apply_reset(DiskContent& content, const Persist& unit) const;
    std::string check_recovered(const DiskContent& found) const;
    FileOffset random_location(const std::map<std::string, std::string>& files);
    void check_loss(OpenResult& result);
    std::vector<repair::Response> ask_peers(const repair::Request& request) const;
    void repair_closed_ledger();
    void scrub_later();
    void scrub();
    void seal_later();

    Schedule& schedule_;
    Random random_;
    Hooks hooks_;
    ledger::FaultEnv env_;
    ledger::LedgerOptions options_;
    std::unique_ptr<ledger::Store> store_;
    std::vector<Persist> queue_;
    // The requests that are being written and synced.
    std::vector<Persist> batch_;
    bool busy_ = false;
    bool woken_ = false;
    // Invalidates the callbacks that an earlier incarnation scheduled.
    uint64_t incarnation_ = 0;

    // The contents that have been reported as synced.
    DiskContent synced_;
    // Later requests, which may have reached the disk in part.
    std::vector<Persist> unsynced_;
    // The entries whose unsynced record also carried the accepted index.
    std::set<Position> accepted_;

    Span latency_;
    uint64_t factor_ = 1;
    int64_t hangs_until_ = 0;
    int64_t full_until_ = 0;
    // A write is blocked until space becomes available.
    bool waiting_for_space_ = false;
    DiskSpace space_ = DiskSpace::sufficient;
    // The number of file operations until the scheduled crash, or 0 if none is scheduled.
    uint64_t operations_until_crash_ = 0;
    ExitCause crash_cause_ = ExitCause::kill;
    std::pair<uint64_t, ExitCause> next_crash_{0, ExitCause::kill};
    // Fault injection has ended.
    bool faults_cleared_ = false;
    bool loses_batch_ = false;
    // The next power loss leaves holes in the unsynced data.
    bool holes_ = false;
    std::vector<uint64_t> failing_starts_;
    // The offsets of stale records beyond the end of the ledger, in the last segment at startup.
    std::set<uint64_t> stale_records_;
    uint64_t end_at_start_ = 0;
    bool damaged_ = false;
    Index first_at_close_;
    // The damaged file is not a segment that had a successor with records.
    bool is_damage_near_tail_ = false;
    std::optional<repair::Scrubber> scrubber_;
    // Set while the ledger cannot be opened because of damage.
    std::optional<repair::DamagedLedger> damaged_ledger_;
    // Counts the batches, so that only an idle ledger is sealed.
    uint64_t batches_ = 0;
};

}  // namespace assent::sim
