#include "etcd/replica/attached_replica.h"

#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "etcd/replica/entries.h"
#include "etcd/replica/handle.h"
#include "etcd/replica/lease_queries.h"
#include "etcd/replica/maintenance.h"
#include "etcd/replica/read_barrier.h"
#include "etcd/replica/storage.h"
#include "etcd/replica/write_batcher.h"
#include "etcd/store/revisions.h"

namespace assent::etcd {

namespace {

// The resolution of all deadlines.
constexpr int64_t kTickUs = 50'000;
// Changes move to the database's memory after this time, or when they reach this size.
constexpr int64_t kSaveIntervalUs = 200'000;
constexpr size_t kSaveBytes = 2 << 20;
// The database is flushed after this time or size, which bounds the replay after a crash. Frequent
// flushes would wear out flash memory.
constexpr int64_t kFlushIntervalUs = 15'000'000;
constexpr size_t kFlushBytes = 64 << 20;
constexpr int64_t kStatusIntervalUs = 1'000'000;
constexpr int64_t kProgressReportIntervalUs = 1'000'000;
constexpr int64_t kDaemonTimeoutUs = 2'000'000;
// A repeated barrier waits for a later index, so a node that lags by more never completes one.
constexpr int64_t kBarrierTimeoutUs = 10'000'000;
// Clients do not notice a restart of assentd that is shorter than this.
constexpr int64_t kDetachedGraceUs = 1'000'000;
// With more unsaved entries than this, the replica accepts no writes until the disk catches up.
constexpr size_t kMaxUnsavedBytes = 32 << 20;
// Entries that are confirmed already need no acceptance, so a replica that catches up must block.
constexpr size_t kMaxUnsavedBytesWhileCatchingUp = 96 << 20;
constexpr size_t kGarbageStepRecords = 2'000;
constexpr size_t kMaxParsedEntries = 64;
// A write times out this much earlier in libassent than in the batcher, so that the client learns
// why assentd has refused the write.
constexpr int64_t kRefusalMarginUs = 100'000;
// assentctl(8) documents this code for a write that assentd has refused, as for a full disk.
constexpr int32_t kBusyCode = 75;
constexpr char kOutOfSpace[] =
    "puts and new leases are refused, because too many nodes have no disk space. Delete keys and "
    "compact the history, or run 'assentctl check' for details";

uint64_t generate_origin() {
    uint64_t origin = 0;
    if (::getentropy(&origin, sizeof origin) != 0) throw Failure("cannot obtain random bytes");
    return origin | 1;
}

// An entry that is parsed once for both `prepare` and `confirm`.
struct ParsedEntry {
    explicit ParsedEntry(const assent_entry_t& entry)
        : epoch(entry.epoch), status(parse_entry(view_bytes(entry.data, entry.length), *message)) {}

    google::protobuf::Arena arena;
    pb::Entry* const message = pb::Entry::default_instance().New(&arena);
    const uint64_t epoch;
    const Status status;
};

bool is_refused_for_size(const assent_reply_t& reply) {
    return reply.outcome == ASSENT_NOT_DONE && reply.cause == ASSENT_CAUSE_WRITE_TOO_LARGE;
}

// Returns ok if the write was confirmed.
Status to_write_status(const assent_reply_t& reply) {
    if (reply.outcome == ASSENT_CONFIRMED) return {};
    if (reply.error == CS_ERR_TRY_AGAIN) return kTooManyRequests;
    if (reply.outcome == ASSENT_CANCELLED || reply.error == CS_ERR_INVALID_PARAM)
        return {Code::invalid_argument, fmt::format("assent-etcd: not done: {}", reply.reason)};
    if (reply.error == CS_ERR_ACCESS)
        return {Code::permission_denied, fmt::format("assent-etcd: not done: {}", reply.reason)};
    if (reply.outcome == ASSENT_NOT_DONE && reply.exit_code == kBusyCode)
        return {Code::unavailable, fmt::format("assent-etcd: not done: {}", reply.reason)};
    ASSENT_DEBUG("a write was not confirmed: {}", reply.reason);
    return kTimedOut;
}

class LedgerReplica final : public AttachedReplica {
  public:
    LedgerReplica(Loop& loop, const ReplicaOptions& options, FatalFn on_fatal);
    ~LedgerReplica() override;

    const Store& store() const override { return machine_->store(); }
    const State& state() const override { return state_; }
    void write(pb::Command command, int64_t timeout_us, WriteDone done) override;
    void forward(pb::Command command, int64_t timeout_us, WriteDone done) override;
    void wait_until_current(int64_t timeout_us, ReadDone done) override;
    void read_time_to_live(int64_t lease, int64_t timeout_us, TimeDone done) override;
    void set_compaction_listener(std::function<void(int64_t)> listener) override {
        on_compaction_ = std::move(listener);
        machine_->store().set_compaction_listener(on_compaction_);
    }
    void add_change_hook(std::function<void()> hook) override {
        change_hooks_.push_back(std::move(hook));
    }

    const std::string& group() const override { return options_.group; }
    const Position& position() const override { return machine_->position(); }
    const ClusterStatus& cluster() const override { return cluster_; }
    const StorageStatistics& storage_statistics() const override { return storage_.statistics(); }
    void refresh_cluster(std::function<void()> done) override;
    void move_master(uint32_t node, int64_t timeout_us, DoneFn done) override;
    void defragment(DoneFn done) override;

  private:
    // Adapts a method to a callback of libassent.
    template <auto Handler, typename... Args> static void invoke(void* context, Args... args) {
        LedgerReplica& self = *static_cast<LedgerReplica*>(context);
        self.run_checked([&] { (self.*Handler)(args...); });
    }
    // Runs `work` unless the replica has failed. An exception is fatal.
    template <typename Work> void run_checked(const Work& work) {
        if (has_failed_) return;
        try {
            work();
        } catch (const Failure& failure) {
            fail(failure);
        } catch (const std::exception& error) {
            fail(Failure(fmt::format("the replica cannot continue: {}", error.what())));
        }
    }
    void fail(const Failure& failure);

    assent_model_v1_data_t make_client_model(uint32_t flags = 0) const;
    assent_model_v1_data_t make_application_model() const;
    DispatchedHandle::DispatchedFn make_dispatch_handler();

    void handle_prepare(const assent_entry_t* entry);
    void handle_confirm(const assent_entry_t* entry);
    void complete_call(uint64_t serial, const Status& status, pb::CommandResult& result,
                       MissingValues& missing);
    void handle_query(uint64_t query, std::string_view data);
    void handle_role(bool is_master, uint64_t epoch);
    void handle_attachment(const assent_application_state_t* attachment);
    void handle_validity(bool is_valid, const char* reason);
    void handle_digest(uint64_t index);
    void save_snapshot(uint64_t snapshot, int fd);
    void load_snapshot(uint64_t snapshot, int fd, uint64_t length, Position position);
    void report_applied(std::string_view result = {});
    void report_longest_lease();
    int64_t read_lease_clock_us() const;
    void connect_machine();
    void run_maintenance();

    void renew_lease(pb::Command command, int64_t deadline_us, WriteDone done);
    void send_requests();
    void send_lease_queries(LeaseQueries& queries, assent_read_level_t level);
    void finish_proposal(const WriteBatcher::Proposal& proposal, const assent_reply_t& reply);
    void request_barrier();

    void run_tick();
    void request_flush();
    void save_changes();
    void collect_garbage();
    void request_status();
    bool is_behind_replaced_store() const;
    void update_state();
    void run_change_hooks();

    Loop& loop_;
    const ReplicaOptions options_;
    const FatalFn on_fatal_;

    // The application's handle, whose writes are stamped.
    DispatchedHandle application_;
    // A handle for the stamped writes that may use the ledger's disk reserve.
    DispatchedHandle reserve_client_;
    // Handles whose requests do not queue behind the application's writes.
    DispatchedHandle local_client_;
    std::optional<DispatchedHandle> any_daemon_client_;
    std::optional<DispatchedHandle> any_daemon_reserve_client_;
    // Declared after the handles, because its threads use the descriptors of their snapshots.
    Storage storage_;
    std::unique_ptr<StateMachine> machine_;
    WriteBatcher batcher_{generate_origin()};
    ReadBarrier barrier_;
    LeaseQueries renewals_;
    LeaseQueries ttl_reads_;
    Maintenance maintenance_{options_, *this, reserve_client_};
    // Reads the values that the results of writes lack.
    Worker result_worker_{loop_};

    State state_;
    std::deque<std::function<void()>> change_hooks_;
    std::function<void(int64_t)> on_compaction_;
    bool has_changed_ = false;
    bool has_failed_ = false;
    bool is_attached_ = false;
    // The epoch at the attachment or of the last mastership since. Expiries with this epoch may be in
    // flight when the next mastership begins, because a restart of this program starts no election.
    std::optional<uint64_t> inherited_epoch_;
    // Whether assentd allows the store to be served, or nothing if it has not decided yet.
    std::optional<bool> is_store_valid_;
    // The metadata of the store with the highest revision that a snapshot has replaced.
    pb::StoreMetadata replaced_store_;
    int64_t grace_deadline_us_ = 0;

    std::map<uint64_t, ParsedEntry> parsed_entries_;
    // The tokens of the writes whose acceptance waits for the disk, by index.
    std::map<uint64_t, uint64_t> delayed_acceptances_;
    bool has_unreported_writes_ = false;
    DeferredCall request_sender_{loop_, [this] { run_checked([this] { send_requests(); }); }};

    size_t unsaved_bytes_ = 0;
    // The step of the entry that is being applied.
    uint32_t current_step_ = 0;
    size_t unflushed_bytes_ = 0;
    int64_t next_save_us_ = 0;
    int64_t next_flush_us_ = 0;
    bool is_flushing_ = false;
    std::vector<DoneFn> defragmentation_requests_;

    ClusterStatus cluster_;
    // The callbacks that wait for the next request for the status.
    std::vector<std::function<void()>> status_readers_;
    bool is_status_in_flight_ = false;
    int64_t next_status_us_ = 0;
    int64_t next_progress_report_us_ = 0;

    Loop::HookId hook_ = 0;
    Loop::TimerId tick_timer_ = 0;
    Loop::TimerId garbage_timer_ = 0;
};

LedgerReplica::LedgerReplica(Loop& loop, const ReplicaOptions& options, FatalFn on_fatal)
    : loop_(loop), options_(options), on_fatal_(std::move(on_fatal)),
      application_(loop, make_application_model(), this, make_dispatch_handler()),
      reserve_client_(loop, make_client_model(ASSENT_STAMP_WRITES | ASSENT_USE_DISK_RESERVE),
                      nullptr, make_dispatch_handler()),
      local_client_(loop, make_client_model(ASSENT_IDENTIFY_CALLER), nullptr,
                    make_dispatch_handler()),
      storage_(loop, options.directory), machine_(storage_.take_machine()) {
    if (!options_.other_daemons.empty()) {
        std::string addresses = options_.socket;
        for (const std::string& address : options_.other_daemons) addresses += "," + address;
        assent_model_v1_data_t model = make_client_model(ASSENT_STAMP_WRITES);
        model.address = addresses.c_str();
        if (!options_.other_daemons_key.empty())
            model.key_file = options_.other_daemons_key.c_str();
        any_daemon_client_.emplace(loop, model, nullptr, make_dispatch_handler());
        model.flags |= ASSENT_USE_DISK_RESERVE;
        any_daemon_reserve_client_.emplace(loop, model, nullptr, make_dispatch_handler());
    }
    connect_machine();
    const Position& position = machine_->position();
    const assent_cluster_id_t cluster{position.cluster_high, position.cluster_low};
    if (assent_application_attach(application_.get(), position.applied, &cluster) != CS_OK)
        throw Failure(fmt::format("cannot attach to assentd: {}", assent_error_detail()),
                      kExitConfig);
    update_state();
    hook_ = loop_.on_batch_end([this] { run_change_hooks(); });
    tick_timer_ = loop_.timer_once(0, [this] { run_tick(); });
}

LedgerReplica::~LedgerReplica() {
    loop_.remove_hook(hook_);
    loop_.cancel(tick_timer_);
    loop_.cancel(garbage_timer_);
    // After a failure, the store may contain part of an entry.
    if (has_failed_) return;
    try {
        storage_.save_and_close(*machine_);
    } catch (const std::exception& error) {
        ASSENT_ERROR("cannot save the store: {}. The next start replays the ledger", error.what());
    }
}

void LedgerReplica::fail(const Failure& failure) {
    if (!std::exchange(has_failed_, true)) on_fatal_(failure);
}

assent_model_v1_data_t LedgerReplica::make_client_model(uint32_t flags) const {
    assent_model_v1_data_t model{};
    model.flags = flags;
    model.address = options_.socket.c_str();
    model.group = options_.group.c_str();
    return model;
}

assent_model_v1_data_t LedgerReplica::make_application_model() const {
    assent_model_v1_data_t model =
        make_client_model(ASSENT_STAMP_WRITES | ASSENT_REPLY_AT_CONFIRMATION);
    model.spool = options_.directory.c_str();
    model.version = kStoreVersion;
    model.prepare = [](assent_handle_t, const assent_entry_t* entry, void* self) {
        invoke<&LedgerReplica::handle_prepare>(self, entry);
    };
    model.confirm = [](assent_handle_t, const assent_entry_t* entry, void* self) {
        invoke<&LedgerReplica::handle_confirm>(self, entry);
    };
    model.withdraw = [](assent_handle_t, uint64_t from, void* self) {
        auto& entries = static_cast<LedgerReplica*>(self)->parsed_entries_;
        entries.erase(entries.lower_bound(from), entries.end());
    };
    model.query = [](assent_handle_t, uint64_t query, const void* data, size_t length, void* self) {
        invoke<&LedgerReplica::handle_query>(self, query, view_bytes(data, length));
    };
    model.role = [](assent_handle_t, int is_master, uint64_t epoch, void* self) {
        invoke<&LedgerReplica::handle_role>(self, is_master != 0, epoch);
    };
    model.attached = [](assent_handle_t, const assent_application_state_t* state, void* self) {
        invoke<&LedgerReplica::handle_attachment>(self, state);
    };
    model.validity = [](assent_handle_t, int is_valid, const char* reason, void* self) {
        invoke<&LedgerReplica::handle_validity>(self, is_valid != 0, reason);
    };
    model.digest = [](assent_handle_t, uint64_t index, void* self) {
        invoke<&LedgerReplica::handle_digest>(self, index);
    };
    model.checkpoint_requested = [](assent_handle_t, uint64_t, void* self) {
        invoke<&LedgerReplica::request_flush>(self);
    };
    model.snapshot_save = [](assent_handle_t, uint64_t snapshot, int fd, void* self) {
        invoke<&LedgerReplica::save_snapshot>(self, snapshot, fd);
    };
    model.snapshot_load = [](assent_handle_t, uint64_t snapshot, int fd, uint64_t length,
                             uint64_t index, const assent_cluster_id_t* cluster, void* self) {
        invoke<&LedgerReplica::load_snapshot>(self, snapshot, fd, length,
                                              Position{index, cluster->high, cluster->low});
    };
    model.snapshot_test = [](assent_handle_t handle, uint64_t snapshot, int fd, uint64_t length,
                             void* self) {
        static_cast<LedgerReplica*>(self)->storage_.test_snapshot(
            fd, length, [=](const Result<void>& result) {
                (void)assent_snapshot_loaded(handle, snapshot,
                                             result ? nullptr : result.error().c_str());
            });
    };
    return model;
}

DispatchedHandle::DispatchedFn LedgerReplica::make_dispatch_handler() {
    return [this](cs_error_t error) {
        run_checked([&] {
            if (error != CS_OK)
                throw Failure(fmt::format("libassent failed: {}", assent_error_detail()));
            if (has_unreported_writes_) report_applied();
        });
    };
}

// ---- The application's callbacks
//
// The results of most responses are ignored, because they fail only if the request was withdrawn.

void LedgerReplica::handle_prepare(const assent_entry_t* entry) {
    parsed_entries_.erase(entry->index);
    const ParsedEntry& parsed = parsed_entries_.try_emplace(entry->index, *entry).first->second;
    const Status status = parsed.status;
    if (status.is_ok()) machine_->note_prepared_entry(entry->index, *parsed.message);
    if (parsed_entries_.size() > kMaxParsedEntries) parsed_entries_.erase(entry->index);
    if (!status.is_ok())
        (void)assent_reject(application_.get(), entry->prepare_token, status.message.c_str());
    else if (storage_.get_queued_bytes() > kMaxUnsavedBytes)
        delayed_acceptances_[entry->index] = entry->prepare_token;
    else
        (void)assent_accept(application_.get(), entry->prepare_token);
}

void LedgerReplica::handle_confirm(const assent_entry_t* entry) {
    if (!machine_->is_cluster_known())
        throw Failure("assentd delivered a write before the cluster ID. Please report this bug");
    const uint64_t value_bytes_before = store().values().count_added_bytes();
    has_changed_ = true;
    state_.applied = entry->index;
    const auto found = parsed_entries_.find(entry->index);
    if (found != parsed_entries_.end() && found->second.epoch != entry->epoch)
        parsed_entries_.erase(found);
    const ParsedEntry& parsed = parsed_entries_.try_emplace(entry->index, *entry).first->second;
    if (!parsed.status.is_ok()) {
        throw Failure(fmt::format("cannot apply the ledger entry at index {}: {}", entry->index,
                                  parsed.status.message),
                      kExitConfig);
    }
    if (parsed.message->wants_result()) {
        report_applied(machine_->apply_forwarded_entry(*entry, *parsed.message));
    } else {
        StateMachine::ResultFn on_result;
        if (parsed.message->origin() == batcher_.origin())
            on_result = std::bind_front(&LedgerReplica::complete_call, this);
        machine_->apply_entry(*entry, *parsed.message, on_result);
        has_unreported_writes_ = true;
    }
    // A small entry can store large values, by copying the previous ones with `ignore_value`.
    unsaved_bytes_ += std::max<uint64_t>(entry->length,
                                         store().values().count_added_bytes() - value_bytes_before);
    parsed_entries_.erase(parsed_entries_.begin(), parsed_entries_.upper_bound(entry->index));
    delayed_acceptances_.erase(delayed_acceptances_.begin(),
                               delayed_acceptances_.upper_bound(entry->index));
    update_state();
    if (unsaved_bytes_ >= kSaveBytes) {
        save_changes();
        storage_.wait_for_disk(kMaxUnsavedBytesWhileCatchingUp);
    }
    if (const int64_t now_us = raw_now_us(); now_us >= next_progress_report_us_) {
        next_progress_report_us_ = now_us + kProgressReportIntervalUs;
        options_.on_progress();
    }
}

void LedgerReplica::complete_call(uint64_t serial, const Status& status, pb::CommandResult& result,
                                  MissingValues& missing) {
    if (status == kPostponed) request_sender_.schedule();
    if (missing.targets.empty()) return batcher_.complete_call(serial, status, result);
    const auto complete = std::make_shared<pb::CommandResult>();
    // Swapping keeps the addresses of the strings to which `missing` points.
    complete->Swap(&result);
    result_worker_.compute(
        [complete, missing = std::move(missing)] {
            try {
                missing.read();
                return Status{};
            } catch (const Failure&) {
                // The write has taken effect. The next tick reports the error and exits.
                return kTimedOut;
            }
        },
        [this, serial, complete](const Status& outcome) {
            batcher_.complete_call(serial, outcome, *complete);
        });
}

void LedgerReplica::report_applied(std::string_view result) {
    has_unreported_writes_ = false;
    report_longest_lease();
    const cs_error_t error =
        assent_applied(application_.get(), machine_->position().applied,
                       storage_.durable_position().applied, result.data(), result.size());
    if (error != CS_OK && error != CS_ERR_TOO_BIG)
        throw Failure(fmt::format("cannot report applied writes: {}", assent_error_detail()));
}

void LedgerReplica::report_longest_lease() {
    (void)assent_longest_lease_set(application_.get(), uint64_t(store().longest_ttl_us() / 1000));
}

// Any client with read permission can send a query, so only assent-etcd's user may renew with one.
void LedgerReplica::handle_query(uint64_t query, std::string_view data) {
    pb::LeaseQuery parsed;
    assent_caller_t caller{};
    const char* error = nullptr;
    std::string answer;
    if (!parsed.ParseFromArray(data.data(), int(data.size())) || parsed.format() != kEntryFormat ||
        size_t(parsed.items_size()) > LeaseQueries::kMaxQueryItems)
        error = "assent-etcd answers no queries of other programs. Use an etcd client instead";
    else if (!state_.is_master)
        error = "this node is not the master";
    else if (assent_query_caller_get(application_.get(), query, &caller) == CS_OK)
        answer = machine_->answer_lease_query(parsed, caller.is_privileged).SerializeAsString();
    (void)assent_answer(application_.get(), query, error, answer.data(), answer.size());
}

void LedgerReplica::handle_validity(bool is_valid, const char* reason) {
    if (is_valid)
        ASSENT_INFO("the store is valid at revision {}", store().revision());
    else
        ASSENT_NOTICE("the store is not being served: {}", reason);
    is_store_valid_ = is_valid;
    update_state();
}

void LedgerReplica::handle_digest(uint64_t index) {
    if (has_unreported_writes_) report_applied();
    (void)assent_digest(application_.get(), index, machine_->digest());
}

void LedgerReplica::handle_role(bool is_master, uint64_t epoch) {
    if (!inherited_epoch_) inherited_epoch_ = epoch;
    if (is_master) {
        ASSENT_INFO("this node is the master in epoch {}", epoch);
        machine_->begin_mastership(epoch, std::exchange(inherited_epoch_, epoch) == epoch);
        state_.master = state_.node;
    } else if (state_.is_master) {
        ASSENT_INFO("this node is no longer the master");
        state_.master = 0;
    }
    state_.is_master = is_master;
    has_changed_ = true;
    request_status();
    run_maintenance();
}

void LedgerReplica::handle_attachment(const assent_application_state_t* attachment) {
    if (attachment->state == ASSENT_REFUSED) {
        throw Failure(
            fmt::format("assentd refuses assent-etcd: {}. See SETUP and FILES in assent-etcd(8)",
                        attachment->reason),
            kExitConfig);
    }
    if (attachment->state == ASSENT_DETACHED) {
        ASSENT_WARNING("waiting for assentd: {}", attachment->reason);
        if (is_attached_) grace_deadline_us_ = raw_now_us() + kDetachedGraceUs;
        is_attached_ = false;
        handle_role(false, 0);
        inherited_epoch_.reset();
    } else if (attachment->cluster.high || attachment->cluster.low) {
        // The cluster ID is known. Before the cluster is bootstrapped, this branch is skipped and
        // another callback follows later.
        ASSENT_INFO("attached to assentd at revision {}", store().revision());
        machine_->set_cluster(attachment->cluster);
        machine_->set_history(attachment->history);
        is_attached_ = true;
        request_status();
    }
    update_state();
}

void LedgerReplica::save_snapshot(uint64_t snapshot, int fd) {
    if (has_unreported_writes_) report_applied();
    const uint64_t index = machine_->position().applied;
    FrozenStore frozen = store().freeze();
    // Without a cluster, the restore of this backup would count as another import.
    if (machine_->is_freshly_imported() &&
        assent_snapshot_may_lag(application_.get(), snapshot) != CS_OK) {
        frozen.outline.metadata.set_cluster_high(machine_->history().high);
        frozen.outline.metadata.set_cluster_low(machine_->history().low);
    }
    storage_.save_snapshot(std::move(frozen), fd,
                           [this, snapshot, index](const Result<void>& result) {
                               if (!result)
                                   ASSENT_ERROR("cannot write a snapshot: {}", result.error());
                               (void)assent_snapshot_saved(application_.get(), snapshot, index,
                                                           result ? nullptr
                                                                  : result.error().c_str());
                           });
}

void LedgerReplica::load_snapshot(uint64_t snapshot, int fd, uint64_t length, Position position) {
    if (has_unreported_writes_) report_applied();
    const auto finish = [this, snapshot](Result<std::unique_ptr<StateMachine>> loaded) {
        if (!loaded) {
            ASSENT_ERROR("cannot load a snapshot: {}", loaded.error());
            (void)assent_snapshot_loaded(application_.get(), snapshot, loaded.error().c_str());
            return;
        }
        std::unique_ptr<StateMachine>& machine = *loaded;
        machine->set_history(machine_->history());
        if (store().revision() > std::max<int64_t>(replaced_store_.revision(), 1))
            replaced_store_ = store().metadata();
        storage_.discard_machine(std::exchange(machine_, std::move(machine)));
        connect_machine();
        parsed_entries_.clear();
        ++state_.generation;
        has_changed_ = true;
        ASSENT_INFO("loaded a snapshot with {} keys at revision {}", store().key_count(),
                    store().revision());
        (void)assent_snapshot_loaded(application_.get(), snapshot, nullptr);
        update_state();
    };
    storage_.load_snapshot(fd, length, position, finish);
}

// ---- Requests

void LedgerReplica::write(pb::Command command, int64_t timeout_us, WriteDone done) {
    // libassent would retry until the timeout, and etcdctl gives up before it learns the reason.
    if (cluster_.is_out_of_space && !may_use_disk_reserve(command)) {
        pb::CommandResult no_result;
        return done({Code::resource_exhausted, fmt::format("assent-etcd: {}", kOutOfSpace)},
                    no_result);
    }
    const int64_t deadline_us = raw_now_us() + timeout_us;
    if (command.has_keep_alive())
        renew_lease(std::move(command), deadline_us, std::move(done));
    else
        batcher_.add(std::move(command), deadline_us, std::move(done));
    request_sender_.schedule();
}

// The master decides whether the renewal needs an entry, because the local store may lag.
void LedgerReplica::renew_lease(pb::Command command, int64_t deadline_us, WriteDone done) {
    pb::LeaseQuery::Item item;
    item.set_id(command.keep_alive().id());
    item.set_renews(true);
    if (command.has_caller()) *item.mutable_caller() = command.caller();
    auto finish = [this, deadline_us, command = std::move(command),
                   done = std::move(done)](const Status& status,
                                           const pb::LeaseAnswer::Item& answer, int64_t revision) {
        if (answer.needs_write()) return batcher_.add(command, deadline_us, done);
        pb::CommandResult result;
        result.mutable_lease()->mutable_header()->set_revision(revision);
        result.mutable_lease()->set_id(command.keep_alive().id());
        result.mutable_lease()->set_ttl(answer.ttl_s());
        done(status, result);
    };
    renewals_.add({std::move(item), deadline_us, std::move(finish)});
}

void LedgerReplica::read_time_to_live(int64_t lease, int64_t timeout_us, TimeDone done) {
    pb::LeaseQuery::Item item;
    item.set_id(lease);
    ttl_reads_.add({std::move(item), raw_now_us() + timeout_us,
                    [done = std::move(done)](const Status& status, const auto& answer, int64_t) {
                        done(status, answer.ttl_s());
                    }});
    request_sender_.schedule();
}

void LedgerReplica::forward(pb::Command command, int64_t timeout_us, WriteDone done) {
    if (!can_forward(command)) return write(std::move(command), timeout_us, std::move(done));
    const bool may_use_reserve = may_use_disk_reserve(command);
    DispatchedHandle& handle =
        state_.is_forwarding ? (may_use_reserve ? *any_daemon_reserve_client_ : *any_daemon_client_)
                             : (may_use_reserve ? reserve_client_ : application_);
    handle.write(encode_forwarded_entry(std::move(command)), timeout_us,
                 [done = std::move(done)](const assent_reply_t& reply) {
                     pb::CommandResult result;
                     Status status =
                         is_refused_for_size(reply) ? kTooLarge : to_write_status(reply);
                     // The write is confirmed, but its result is not known.
                     if (status.is_ok() && reply.error != CS_OK) status = kTimedOut;
                     if (status.is_ok())
                         status =
                             decode_forwarded_result(view_bytes(reply.data, reply.length), result);
                     done(status, result);
                 });
}

void LedgerReplica::wait_until_current(int64_t timeout_us, ReadDone done) {
    barrier_.add_reader(raw_now_us() + timeout_us, std::move(done));
    request_sender_.schedule();
}

void LedgerReplica::send_requests() {
    if (barrier_.start_request()) request_barrier();
    send_lease_queries(renewals_, ASSENT_READ_MASTERSHIP);
    send_lease_queries(ttl_reads_, ASSENT_READ_LINEARIZABLE);
    while (auto next = batcher_.take_proposal()) {
        const auto proposal = std::make_shared<WriteBatcher::Proposal>(std::move(*next));
        const int64_t remaining_us = proposal->deadline_us - raw_now_us();
        DispatchedHandle& handle = proposal->may_use_disk_reserve ? reserve_client_ : application_;
        handle.write(proposal->data, remaining_us - std::min(kRefusalMarginUs, remaining_us / 10),
                     [this, proposal](const assent_reply_t& reply) {
                         finish_proposal(*proposal, reply);
                     });
    }
}

// After a failure, the next tick repeats the query. The loop is bounded, because the library may
// refuse a query at once, which queues its calls again.
void LedgerReplica::send_lease_queries(LeaseQueries& queries, assent_read_level_t level) {
    for (size_t count = 0; count < LeaseQueries::kMaxQueriesInFlight; ++count) {
        auto next = queries.take_query();
        if (!next) return;
        const auto query = std::make_shared<LeaseQueries::Query>(std::move(*next));
        // A renewal is repeated sooner, because it waits for no disk but may have met a hung master.
        const int64_t limit_us =
            level == ASSENT_READ_MASTERSHIP ? kDaemonTimeoutUs : kBarrierTimeoutUs;
        local_client_.read(level, query->data,
                           std::min(query->deadline_us - raw_now_us(), limit_us),
                           [this, &queries, query](const assent_reply_t& reply) {
                               const std::string_view answer =
                                   reply.outcome == ASSENT_ANSWERED
                                       ? view_bytes(reply.data, reply.length)
                                       : "";
                               if (queries.finish_query(*query, answer)) request_sender_.schedule();
                           });
    }
}

void LedgerReplica::finish_proposal(const WriteBatcher::Proposal& proposal,
                                    const assent_reply_t& reply) {
    batcher_.finish_proposal(proposal);
    request_sender_.schedule();
    if (is_refused_for_size(reply)) return batcher_.split_proposal(proposal);
    if (const Status status = to_write_status(reply); !status.is_ok()) {
        for (const uint64_t serial : proposal.serials) batcher_.fail_call(serial, status);
    }
}

// After a failure, the next tick repeats the request.
void LedgerReplica::request_barrier() {
    application_.read(ASSENT_READ_BARRIER, {}, kBarrierTimeoutUs,
                      [this](const assent_reply_t& reply) {
                          const bool has_succeeded = reply.outcome == ASSENT_ANSWERED;
                          barrier_.finish_request(has_succeeded);
                          if (has_succeeded) request_sender_.schedule();
                      });
}

void LedgerReplica::refresh_cluster(std::function<void()> done) {
    status_readers_.push_back(std::move(done));
    request_status();
}

void LedgerReplica::move_master(uint32_t node, int64_t timeout_us, DoneFn done) {
    local_client_.move_master(node, timeout_us,
                              [done = std::move(done)](const assent_reply_t& reply) {
                                  if (reply.outcome == ASSENT_ANSWERED) return done({});
                                  done({Code::unavailable,
                                        fmt::format("assent-etcd: cannot move the master: {}",
                                                    reply.reason)});
                              });
}

// The tick starts the defragmentation when all obsolete records have been removed.
void LedgerReplica::defragment(DoneFn done) {
    defragmentation_requests_.push_back(std::move(done));
}

// ---- Periodic work

void LedgerReplica::run_tick() {
    tick_timer_ = loop_.timer_once(kTickUs, [this] { run_tick(); });
    run_checked([this] {
        const int64_t now_us = raw_now_us();
        if (const std::optional<Failure> failure = storage_.failure()) throw Failure(*failure);
        batcher_.expire_calls(now_us);
        barrier_.expire_readers(now_us);
        renewals_.expire_calls(now_us);
        ttl_reads_.expire_calls(now_us);
        run_maintenance();
        send_requests();
        if (!garbage_timer_) collect_garbage();
        if (now_us >= next_save_us_) save_changes();
        storage_.run_due_tasks(now_us);
        if (now_us >= next_status_us_) request_status();
        update_state();
    });
}

int64_t LedgerReplica::read_lease_clock_us() const {
    uint64_t time_us = 0;
    if (assent_lease_clock_get(application_.get(), &time_us) != CS_OK)
        throw Failure(fmt::format("cannot read the lease clock: {}", assent_error_detail()));
    return int64_t(time_us);
}

void LedgerReplica::connect_machine() {
    machine_->set_step_listener([this](uint64_t index, uint32_t step) {
        current_step_ = step;
        (void)assent_step_begin(application_.get(), index, step, nullptr);
    });
    // A new name shows assentd that a long command is not hung.
    machine_->store().set_progress_listener([this](size_t changed_keys) {
        const std::string name = fmt::format("{} keys changed", changed_keys);
        (void)assent_step_begin(application_.get(), state_.applied, current_step_, name.c_str());
    });
    machine_->store().set_compaction_listener(on_compaction_);
    machine_->set_lease_clock([this] { return read_lease_clock_us(); });
    if (state_.is_master) machine_->begin_mastership(*inherited_epoch_, true);
    report_longest_lease();
}

void LedgerReplica::run_maintenance() {
    maintenance_.run_due_tasks(*machine_, raw_now_us());
    if (is_store_valid_ == true && !machine_->is_awaiting_bump() && is_behind_replaced_store())
        maintenance_.raise_revision(replaced_store_.revision() + kGapForLostRevisions);
}

void LedgerReplica::request_flush() {
    next_flush_us_ = 0;
    save_changes();
}

void LedgerReplica::save_changes() {
    const int64_t now_us = raw_now_us();
    const size_t bytes = std::exchange(unsaved_bytes_, 0);
    unflushed_bytes_ += bytes;
    next_save_us_ = now_us + kSaveIntervalUs;
    std::vector<DoneFn> requests;
    if (!is_flushing_ && !garbage_timer_ && !store().has_removable_records())
        requests.swap(defragmentation_requests_);
    const bool is_durable =
        !is_flushing_ && (now_us >= next_flush_us_ || unflushed_bytes_ >= kFlushBytes ||
                          storage_.is_flush_due() || !requests.empty());
    const auto defragment = [this, requests] {
        for (const DoneFn& done : requests) {
            storage_.defragment([done](const Result<void>& result) {
                done(result ? Status{} : Status{Code::internal, "assent-etcd: " + result.error()});
            });
        }
    };
    const auto finish = [this, is_durable, defragment] {
        if (is_durable) is_flushing_ = false;
        defragment();
        if (storage_.get_queued_bytes() <= kMaxUnsavedBytes) {
            for (const auto& [index, token] : std::exchange(delayed_acceptances_, {}))
                (void)assent_accept(application_.get(), token);
        }
        if (is_durable && machine_->position().applied) run_checked([this] { report_applied(); });
    };
    if (!storage_.save_changes(*machine_, bytes, is_durable, finish)) return defragment();
    if (!is_durable) return;
    is_flushing_ = true;
    unflushed_bytes_ = 0;
    next_flush_us_ = now_us + kFlushIntervalUs;
}

void LedgerReplica::collect_garbage() {
    garbage_timer_ = 0;
    if (machine_->store().collect_garbage(kGarbageStepRecords))
        garbage_timer_ = loop_.timer_once(1'000, [this] { collect_garbage(); });
}

void LedgerReplica::request_status() {
    // If a request is in flight, its answer may be outdated, so the next tick sends another.
    next_status_us_ = is_status_in_flight_ ? 0 : raw_now_us() + kStatusIntervalUs;
    if (std::exchange(is_status_in_flight_, true)) return;
    local_client_.get_status(kDaemonTimeoutUs, [this, readers = std::exchange(status_readers_, {})](
                                                   const assent_reply_t& reply) {
        is_status_in_flight_ = false;
        const bool is_answered = reply.outcome == ASSENT_ANSWERED;
        if (is_answered) {
            const bool was_out_of_space = cluster_.is_out_of_space;
            cluster_ = parse_cluster_status(view_bytes(reply.data, reply.length));
            if (cluster_.is_out_of_space && !was_out_of_space) ASSENT_ERROR("{}", kOutOfSpace);
        } else {
            cluster_.master = 0;
            cluster_.is_in_corosync = cluster_.is_out_of_space = false;
        }
        const uint32_t node = cluster_.node ? cluster_.node : state_.node;
        has_changed_ = has_changed_ || node != state_.node || cluster_.master != state_.master;
        state_.node = node;
        state_.master = cluster_.master;
        for (const auto& done : readers) done();
        if (is_answered && !status_readers_.empty()) request_status();
    });
}

// Returns whether a restore has replaced a store whose revision the new history has not exceeded.
// That happens only if a clock was wrong or the revision was far ahead of the clock.
bool LedgerReplica::is_behind_replaced_store() const {
    const pb::StoreMetadata& metadata = store().metadata();
    return metadata.revision() <= replaced_store_.revision() &&
           (metadata.cluster_high() != replaced_store_.cluster_high() ||
            metadata.cluster_low() != replaced_store_.cluster_low());
}

void LedgerReplica::update_state() {
    const Position& position = machine_->position();
    const bool awaits_bump = machine_->is_awaiting_bump() || is_behind_replaced_store();
    const bool is_readable = is_store_valid_ == true && !awaits_bump;
    const bool is_serving = is_readable && (is_attached_ || raw_now_us() < grace_deadline_us_);
    has_changed_ = has_changed_ || is_serving != state_.is_serving;
    state_.is_serving = is_serving;
    // Watches read the local store even while other requests are forwarded. Forwarding continues
    // until the store is served, because the server would close its connections in between.
    state_.is_forwarding = any_daemon_client_ && is_store_valid_ != false && !awaits_bump &&
                           !(is_serving && is_attached_ && cluster_.is_in_corosync);
    state_.applied = position.applied;
    state_.cluster_id = std::max<uint64_t>(position.cluster_high ^ position.cluster_low, 1);
    barrier_.set_readable(is_readable);
}

void LedgerReplica::run_change_hooks() {
    if (!std::exchange(has_changed_, false)) return;
    // A hook may register further hooks.
    for (size_t index = 0; index < change_hooks_.size(); ++index) change_hooks_[index]();
}

}  // namespace

std::unique_ptr<AttachedReplica> AttachedReplica::create(Loop& loop, const ReplicaOptions& options,
                                                         FatalFn on_fatal) {
    return std::make_unique<LedgerReplica>(loop, options, std::move(on_fatal));
}

}  // namespace assent::etcd
