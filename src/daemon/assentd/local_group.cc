#include "daemon/assentd/local_group.h"

#include <fmt/format.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <sys/random.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cmath>
#include <cstring>
#include <fstream>
#include <vector>

#ifdef ASSENT_WITH_ROCKSDB
#include "daemon/kv/kv.h"
#endif
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/quarantine_files.h"
#include "common/base/users.h"
#include "consensus/core/invariants.h"
#include "consensus/core/text.h"
#include "consensus/ledger/advice.h"
#include "consensus/ledger/watermark.h"
#include "daemon/assentd/arbiter_connections.h"
#include "daemon/assentd/file_stores.h"
#include "daemon/assentd/quarantine.h"
#include "daemon/kv/format.h"

namespace assent {

namespace {

constexpr const char* kDivergedFile = "/diverged";
constexpr const char* kDisputeFile = "/disputed";

// Returns a nonzero random number. It comes from the kernel, because some values are used as
// secrets.
uint64_t random_u64() {
    uint64_t value = 0;
    while (value == 0) {
        if (::getrandom(&value, sizeof value, 0) != sizeof value)
            throw Failure(
                fmt::format("cannot get random numbers from the kernel: {}", std::strerror(errno)));
    }
    return value;
}

// Returns the first 64 bits of the SHA-256 hash of `secret`.
uint64_t hash_secret(uint64_t secret) {
    std::array<uint64_t, 4> sum{};
    if (gnutls_hash_fast(GNUTLS_DIG_SHA256, &secret, sizeof secret, sum.data()) != 0) return 0;
    return sum[0];
}

std::unique_ptr<Application> open_application(ledger::Env& env, const std::string& store,
                                              const LocalGroupOptions& options) {
    if (options.application == ApplicationKind::settings) return open_settings_store(env, store);
    if (options.application == ApplicationKind::subscribers)
        return open_subscriber_store(env, store, options.max_write_bytes,
                                     options.ledger_segment_bytes / 4);
#ifdef ASSENT_WITH_ROCKSDB
    kv::KvOptions kv_options;
    kv_options.dir = store;
    if (options.kv_cache) kv_options.cache = options.kv_cache;
    kv_options.fit_to_ledger(options.ledger_retain_bytes);
    kv_options.fit_to_volume(env.space(options.state_dir));
    kv_options.max_write_bytes = options.max_write_bytes;
    // All nodes apply the same writes, so they would all flush their stores at the same time.
    // Stagger the first flush by node ID, so that a majority can always respond quickly. Multiples
    // of the golden ratio are used because their fractional parts are spread evenly.
    constexpr double kGoldenRatioFraction = 0.618;
    kv_options.first_buffer_scale =
        std::max(0.1, std::fmod(options.node.value * kGoldenRatioFraction, 1.0));
    return std::make_unique<kv::Kv>(kv_options);
#else
    throw Failure(fmt::format("group {}: this assentd was built without the kv application "
                              "(configure --without-rocksdb)",
                              options.name),
                  kExitConfig);
#endif
}

LocalGroupOptions fit_to_volume(LocalGroupOptions options, const FileSystemSpace& space) {
    if (options.fits_segments_to_volume) {
        const uint64_t fitting = std::max<uint64_t>(
            {space.file_bytes() >> 20 << 20, 2 * options.max_write_bytes, 1 << 20});
        options.ledger_segment_bytes = std::min(options.ledger_segment_bytes, fitting);
    }
    if (options.retention_divisor) {
        options.ledger_retain_bytes =
            std::min(options.ledger_retain_bytes, space.total / options.retention_divisor);
    }
    return options;
}

// Returns null if the watermark is unavailable, in which case the ledger is opened as unverified.
std::shared_ptr<ledger::WatermarkPage> open_watermark(const LocalGroupOptions& options) {
    const std::string& path = options.watermark_file;
    if (path.empty()) return nullptr;
    auto page = ledger::map_watermark(path);
    if (page) return std::move(*page);
    if (::unlink(path.c_str()) != 0 && errno != ENOENT)
        throw Failure(fmt::format("{}. Remove that file and restart assentd", page.error()));
    ASSENT_WARNING("group {}: {}. A restart of assentd will be treated like a reboot", options.name,
                   page.error());
    return nullptr;
}

// Opens the store, or an empty one in place of a damaged one.
std::unique_ptr<Application> open_or_replace_store(ledger::Env& env, const std::string& store,
                                                   const LocalGroupOptions& options) {
    try {
        return open_application(env, store, options);
    } catch (const DamagedStore& error) {
        quarantine_store(env, options.state_dir, store, error.damage());
    }
    return open_application(env, store, options);
}

// Throws Failure if the application's store has applied entries beyond the end of the ledger.
void check_store(const Application& application, const std::string& store,
                 const LocalGroupOptions& options, const ledger::RecoveryInfo& recovery_info) {
    const Index applied = application.durable_applied();
    if (applied <= recovery_info.last.index) return;
    const std::string message = fmt::format(
        "group {}: the application's store in {} has applied index {}, but the ledger in {} ends "
        "at {}. The ledger was rolled back or lost.{}",
        options.name, store, applied.value, options.state_dir, recovery_info.last.index.value,
        ledger::recovery_advice(options.state_dir));
    // Without a cluster ID, the node cannot find a peer that has the missing entries.
    if (!recovery_info.state.cluster) throw Failure(message);
    throw StoreAheadOfLedger(message, applied);
}

// Throws Failure if the store and the ledger belong to different clusters. A store from a
// predecessor cluster is accepted, because a cluster that was bootstrapped by a recovery continues
// from its predecessor's state.
void check_cluster(const ClusterId& store_cluster, const std::string& store,
                   const LocalGroupOptions& options, const RecoveredLedger& ledger) {
    const ClusterId& ledger_cluster = ledger.state.cluster;
    if (store_cluster && ledger_cluster && store_cluster != ledger_cluster &&
        !is_state_in_lineage(ledger.configs, store_cluster, Index())) {
        throw Failure(fmt::format(
            "group {}: the application's store in {} belongs to a different history than the "
            "ledger in {}. Nothing was changed. Run 'assentctl status' on another node. If the "
            "group accepts writes, move the store's directory aside (do not delete it) and "
            "restart assentd to resynchronize. Do not move the parent directory, which contains "
            "the ledger. If the group does not accept writes, leave the store and the ledger in "
            "place, because they may hold the only copy of some writes",
            options.name, store, options.state_dir));
    }
}

#ifdef ASSENT_CHECK_INVARIANTS
// Checks the protocol invariants after every step, and aborts before a violation can take effect.
class InvariantChecker : public StepChecker {
  public:
    explicit InvariantChecker(const Options& options) : invariants_(options) {}

    void before_step(const Replica& replica, const Event&) override { before_ = replica.view(); }
    bool after_step(const Replica& replica, const Update& update) override {
        const auto violation = invariants_.find_violation(before_, replica.view(), update);
        if (!violation) return true;
        ASSENT_ERROR("{}. This is a bug in assentd; aborting to protect the data", *violation);
        log_close();
        abort();
    }

  private:
    Invariants invariants_;
    ReplicaView before_;
};
#endif

}  // namespace

std::optional<uid_t> LocalGroupOptions::find_application_user(const UnixIds& known) const {
    if (!is_attached()) return {};
    if (user.empty()) return ::geteuid();
    return known.contains(user) ? known.at(user) : find_local_id(user);
}

StoreProgress read_store_progress(ledger::Env& env, const LocalGroupOptions& options) try {
    const std::string store = options.state_dir + kBuiltInStoreDirectory;
    if (env.is_missing(store)) return {};
    const auto lock = env.lock(options.state_dir);
    if (!lock) throw Failure(lock.error());
    const std::unique_ptr<Application> application = open_application(env, store, options);
    return {application->cluster(), application->durable_applied()};
} catch (const DamagedStore&) {
    return {};
}

Index find_obsolete_index(ledger::Env& env, const std::string& dir,
                          const repair::DamagedLedger& ledger, const StoreProgress& store) {
    if (store.cluster != ledger.cluster() || load_invalid_from_index(dir) ||
        !env.is_missing(dir + kDivergedFile))
        return {};
    return load_write_gap(env, dir, ledger.id()).extend(store.durable);
}

LocalGroup::LocalGroup(Loop& loop, ledger::Env& env, const LocalGroupOptions& options)
    : loop_(loop), env_(env), options_(fit_to_volume(options, env.space(options.state_dir))) {
    ledger::LedgerOptions ledger_options;
    ledger_options.dir = options_.state_dir;
    ledger_options.segment_bytes = options_.ledger_segment_bytes;
    ledger_options.retain_bytes = options_.ledger_retain_bytes;
    ledger_options.quota_bytes = options_.ledger_quota_bytes;
    ledger_options.node = options_.node;
    ledger_options.new_ledger_id = LedgerId(random_u64());
    ledger_options.watermark = open_watermark(options_);
    ledger::RecoveryInfo recovery_info;
    quarantine_if_requested(env, options_.state_dir, options_.is_attached());
    ledger_options.initial_state = load_rejoin_state(options_.state_dir);
    ledger_ = ledger::Ledger::open(env, ledger_options, recovery_info);
    discard_rejoin_state(env, options_.state_dir);
    if (recovery_info.has_lost_data) {
        ASSENT_WARNING(
            "group {}: the ledger in {} lacks data that it had synced, because it was restored or "
            "damaged. This node will fetch that data from the other nodes before it votes again",
            options_.name, options_.state_dir);
    }
    if (recovery_info.torn_bytes) {
        ASSENT_NOTICE(
            "group {}: truncated an incomplete record of {} bytes at the end of the ledger",
            options_.name, recovery_info.torn_bytes);
    }
    // Open the store after the ledger, because the ledger's lock also gives exclusive access to the
    // store.
    const std::string store = options_.state_dir + kBuiltInStoreDirectory;
    std::unique_ptr<Application> built_in;
    if (!options_.is_attached()) built_in = open_or_replace_store(env, store, options_);
    list_kept_directories();
    if (built_in) check_store(*built_in, store, options_, recovery_info);

    Options core = options_.core;
    core.node = options_.node;
    core.incarnation = Incarnation(recovery_info.start_number << 32 | random_u64() >> 32);
    core.new_cluster_id = {random_u64(), random_u64()};
    while (core.new_arbiter_key.size() < kArbiterKeyBytes) {
        const uint64_t bytes = random_u64();
        core.new_arbiter_key.append(reinterpret_cast<const char*>(&bytes), sizeof bytes);
    }
    core.random_seed = random_u64();
    core.auto_accept = !options_.is_attached();
    core.application_version =
        options_.application == ApplicationKind::kv ? uint32_t(kv::kFormat) : 0;
    core.quarantined = !quarantine_directories_.empty();
    group_options_.retirement = load_retirement_record(options_.state_dir);
    core.awaits_restore = group_options_.retirement.is_pending();
    // Write one compaction point per segment, because the ledger drops only complete segments.
    core.compaction_point_bytes = options_.ledger_segment_bytes;
    // If the next segment cannot be created, all writes in flight must fit into the rest of the
    // current segment.
    core.max_undecided_bytes =
        std::min(core.max_undecided_bytes, options_.ledger_segment_bytes / 2);
    core.max_unsynced_bytes = std::min(core.max_unsynced_bytes, options_.ledger_segment_bytes / 4);
    core.fetch_bytes = std::min(core.fetch_bytes, options_.ledger_segment_bytes / 8);
    RecoveredLedger recovered(core, recovery_info.state, recovery_info.accepted_index,
                              recovery_info.compaction_point);
    ledger_->for_each(next(recovered.last.index),
                      [&](const EntryPtr& entry) { recovered.add(entry); });
    if (built_in) check_cluster(built_in->cluster(), store, options_, recovered);
    if (built_in) recovered.mark_applied(built_in->durable_applied());
#ifdef ASSENT_CHECK_INVARIANTS
    invariant_checker_ = std::make_unique<InvariantChecker>(core);
#endif

    group_options_.incarnation = core.incarnation;
    group_options_.random = random_u64;
    group_options_.one_way_hash = hash_secret;
    group_options_.hang_timeout_us = core.master_timeout_us;
    group_options_.serves_subscribers = options_.application == ApplicationKind::subscribers;
    // Every node runs the settings, so that group reports the changes for all groups.
    group_options_.logs_view_changes = options_.application == ApplicationKind::settings;
    if (std::ifstream file(diverged_file()); file) std::getline(file, group_options_.divergence);
    if (std::ifstream file(options_.state_dir + kDisputeFile, std::ios::binary);
        file && !group_options_.dispute.ParseFromIstream(&file)) {
        ASSENT_WARNING("group {}: ignoring the damaged file {}{}", options_.name,
                       options_.state_dir, kDisputeFile);
        group_options_.dispute.Clear();
    }
    group_options_.invalid_from = load_invalid_from_index(options_.state_dir);
    has_pending_rescue_ = options_.is_attached() && load_pending_rescue(options_.state_dir);
    std::ifstream(last_backup_file()) >> group_options_.last_backup_ms;
    ledger_id_ = recovery_info.state.ledger;
    if (options_.is_attached()) write_gap_ = load_write_gap(env_, options_.state_dir, ledger_id_);
    if (built_in)
        application_ = std::make_unique<ApplicationRunner>(std::move(built_in), RunnerOptions());
    transport_options_ = {.node = core.node,
                          .incarnation = core.incarnation,
                          .mode = options_.replication,
                          .max_tcp_batch_bytes = core.fetch_bytes,
                          .heartbeat_us = core.heartbeat_us};
    replica_ = std::make_unique<Replica>(core, std::move(recovered));
}

LocalGroup::~LocalGroup() = default;

void LocalGroup::start(Corosync& corosync, SharedRing& ring, ports::Clients& clients,
                       ports::Peers& peers, ports::Arbiters& arbiters) {
    const auto post = [this](std::function<void()> fn) { loop_.post(std::move(fn)); };
    peer_reader_.emplace(post);
    reader_.emplace(post);
    if (has_pending_rescue_)
        rescue_.emplace(options_.name, options_.state_dir, env_, clients, post);
    processes_.emplace(loop_, [this](uint32_t pid) { group_->on_process_exited(pid); });
    if (application_) {
        loop_.add_fd(application_->event_fd(), Priority::high, EPOLLIN,
                     [this](uint32_t) { group_->on_application_completions(); });
    }
    group_ = std::make_unique<Group>(group_options_, std::move(replica_),
                                     Transport(transport_options_, ring),
                                     Ports{clients, peers, *this, *this, *this, application_.get(),
                                           &arbiters, &*processes_},
                                     invariant_checker_.get());
    group_->start();
    loop_.add_fd(ledger_->event_fd(), Priority::high, EPOLLIN,
                 [this](uint32_t) { on_ledger_event(); });
    join_cpg_group(corosync);
    batch_end_hook_ = loop_.on_batch_end([this] { group_->end_batch(); });
}

void LocalGroup::stop(Corosync& corosync) {
    corosync.leave(*cpg_);
    loop_.cancel(timer_);
    loop_.remove_hook(batch_end_hook_);
    loop_.del_fd(ledger_->event_fd());
    if (application_) loop_.del_fd(application_->event_fd());
    group_.reset();
    rescue_.reset();
    processes_.reset();
    reader_.reset();
    peer_reader_.reset();
}

void LocalGroup::join_cpg_group(Corosync& corosync) {
    CpgCallbacks cpg;
    cpg.on_view = [this](const CpgView& view) {
        group_->on_event(event::View{view.ring, view.online_nodes, view.ring_nodes});
    };
    cpg.on_message = [this](NodeId from, std::string_view bytes) {
        Result<wire::Envelope> envelope = wire::decode_message(bytes);
        if (!envelope) {
            // Limit the rate, because every message of an incompatible node is dropped.
            constexpr int64_t kDropWarningIntervalUs = 10'000'000;
            if (raw_now_us() < next_drop_warning_us_) return;
            next_drop_warning_us_ = raw_now_us() + kDropWarningIntervalUs;
            ASSENT_WARNING("group {}: dropped a CPG message from {:node}: {}", options_.name, from,
                           envelope.error());
        } else if (envelope->group == options_.name) {
            group_->on_message(std::move(*envelope), true);
        }
    };
    cpg.on_lost = [this] { group_->on_event(event::CpgLost{}); };
    cpg_ = &corosync.join(options_.name, std::move(cpg));
}

// ---- The attached application

void LocalGroup::handle_attach(const AttachingProcess& process, const pb::Attach& attach,
                               pb::AttachReply& reply) {
    if (!rescue_ || !rescue_->attach(process, attach, reply))
        group_->on_attach(process, attach, reply);
}

void LocalGroup::handle_attached(uint64_t session) {
    if (rescue_ && rescue_->owns(session)) return rescue_->activate();
    group_->on_attached(session);
}

void LocalGroup::handle_application_message(uint64_t session, const pb::FromApplication& message) {
    if (rescue_ && rescue_->owns(session)) return rescue_->handle_message(message);
    group_->on_application_message(session, message);
}

void LocalGroup::handle_session_closed(uint64_t session) {
    if (rescue_ && rescue_->owns(session)) rescue_->handle_session_closed();
    group_->on_session_closed(session);
}

// ---- Ledger

void LocalGroup::on_ledger_event() {
    if (const PersistSeq upto = ledger_->completed()) group_->on_event(event::Persisted{upto});
    const ledger::LedgerSpace space = ledger_->space();
    if (std::exchange(disk_space_, space.space) == space.space) return;
    if (disk_space_ != DiskSpace::sufficient)
        ASSENT_WARNING("group {}: no disk space: {}", options_.name, space.reason);
    group_->on_event(event::DiskSpaceChanged{disk_space_});
}

void LocalGroup::read(ports::Reader reader, Index from, Index upto, uint64_t max_bytes,
                      ReadFn done) {
    ReaderThread& thread = reader < ports::Reader::application ? *peer_reader_ : *reader_;
    thread.submit(uint64_t(reader), [=, this, done = std::move(done)]() -> std::function<void()> {
        bool is_damaged = false;
        auto entries = from > upto ? std::vector<EntryPtr>()
                                   : ledger_->read(from, upto, max_bytes, &is_damaged);
        return [=, this, entries = std::move(entries)]() mutable {
            // Closing the group would not help a peer that fetches an old entry. The
            // scrubber reports that damage, and repairs it if it can.
            const bool is_needed =
                reader >= ports::Reader::application || from > group_->replica().applied();
            if (is_damaged && is_needed) options_.on_damage(entries.error());
            done(std::move(entries));
        };
    });
}

void LocalGroup::read_backlog_point(ports::Reader peer, PointFn done) {
    peer_reader_->submit(uint64_t(peer), [this, done = std::move(done)]() -> std::function<void()> {
        return std::bind_front(done, ledger_->read_backlog_point());
    });
}

void LocalGroup::list_kept_directories() const {
    quarantine_directories_ = list_quarantine_directories(options_.state_dir, kQuarantinePrefix);
    replaced_directories_ = list_quarantine_directories(options_.state_dir, kReplacedDataPrefix);
}

ports::LedgerStats LocalGroup::stats() const {
    const ledger::LedgerStats stats = ledger_->stats();
    if (!quarantine_directories_.empty() || !replaced_directories_.empty()) list_kept_directories();
    return {stats.fsync_p99_us,
            stats.kept_bytes,
            options_.ledger_retain_bytes,
            options_.ledger_quota_bytes,
            stats.free_bytes,
            stats.compaction_point,
            stats.exceeds_retention,
            stats.is_low_on_space,
            quarantine_directories_,
            replaced_directories_,
            disk_space_ == DiskSpace::exhausted,
            stats.backlog_held_upto};
}

std::string LocalGroup::diverged_file() const { return options_.state_dir + kDivergedFile; }

// The file is not synced. If a power failure erases it, the next digest comparison detects the
// divergence again.
void LocalGroup::record_divergence(const std::string& reason) {
    if (reason.empty()) {
        ::unlink(diverged_file().c_str());
        return;
    }
    std::ofstream file(diverged_file());
    file << reason << std::endl;
    if (!file) ASSENT_WARNING("group {}: cannot write {}", options_.name, diverged_file());
}

void LocalGroup::record_dispute(const pb::ResultDispute& dispute) {
    reader_->submit(uint64_t(ports::Reader::dispute),
                    [this, bytes = dispute.SerializeAsString()]() -> std::function<void()> {
                        const Result<void> stored =
                            ledger::replace_file_durably(env_, options_.state_dir + kDisputeFile,
                                                         bytes);
                        if (!stored)
                            ASSENT_WARNING("group {}: {}. Check the disk", options_.name,
                                           stored.error());
                        return [] {};
                    });
}

bool LocalGroup::record_invalid_from(Index from) {
    try {
        assent::store_invalid_from_index(env_, options_.state_dir, from);
        return true;
    } catch (const Failure& failure) {
        ASSENT_ERROR("group {}: {}; do not restart assentd until the application is attached",
                     options_.name, failure.what());
        return false;
    }
}

// Runs on the reader's thread, because the loop must not wait for the disk.
void LocalGroup::record_gap(const ports::WriteGap& gap) {
    reader_->submit(uint64_t(ports::Reader::write_gap), [this, gap]() -> std::function<void()> {
        return [this, gap, result = store_write_gap(env_, options_.state_dir, ledger_id_, gap)] {
            if (result) write_gap_ = gap;
            if (!result && !write_gap_failed_) {
                ASSENT_WARNING(
                    "group {}: cannot drop cancelled writes from the ledger: {}. Retrying; check "
                    "the disk",
                    options_.name, result.error());
            }
            write_gap_failed_ = !result;
        };
    });
}

void LocalGroup::request_quarantine(const std::string& reason,
                                    const std::optional<NodeState>& rejoin_state) {
    assent::request_quarantine(env_, options_.state_dir, reason, rejoin_state);
}

void LocalGroup::record_retirement(const std::string& record) {
    try {
        store_retirement_record(env_, options_.state_dir, record);
    } catch (const Failure& failure) {
        ASSENT_ERROR("group {}: cannot record a restore: {}. Check the disk", options_.name,
                     failure.what());
    }
}

// The file is not synced, because its loss can only cause an early alert.
void LocalGroup::record_backup(int64_t wall_ms) {
    reader_->submit(uint64_t(ports::Reader::last_backup),
                    [this, wall_ms]() -> std::function<void()> {
                        if (!(std::ofstream(last_backup_file()) << wall_ms << std::endl))
                            ASSENT_WARNING("group {}: cannot write {}", options_.name,
                                           last_backup_file());
                        return [] {};
                    });
}

// ---- Clock

int64_t LocalGroup::raw_us() const { return raw_now_us(); }

int64_t LocalGroup::wall_ms() const { return wall_now_ms(); }
int64_t LocalGroup::wall_us() const { return wall_now_us(); }

void LocalGroup::wake_at(int64_t at_us) {
    loop_.cancel(timer_);
    timer_ = 0;
    if (at_us == kNever) return;
    timer_ = loop_.timer_once(at_us - raw_now_us(), [this] {
        timer_ = 0;
        group_->on_timer();
    });
}

// ---- The application's user

void LocalGroup::learn_application_user(const UnixIds& known) {
    if (!application_uid_) application_uid_ = options_.find_application_user(known);
}

Result<void> LocalGroup::check_application_user(uid_t uid) const {
    if (uid == 0 || !options_.is_attached()) return {};
    const std::optional<uid_t> required_uid = application_user();
    if (required_uid == uid) return {};
    if (options_.user.empty())
        return Error{fmt::format(
            "the application of group {0} must run as uid {1} (the same as assentd) or as the user "
            "specified by the assent.{0}.user setting",
            options_.name, ::geteuid())};
    return Error{fmt::format(
        "the application of group {0} must run as the user {1}{2} (assent.{0}.user in the "
        "settings), not as uid {3}",
        options_.name, options_.user, required_uid ? "" : ", which does not exist on this host",
        uid)};
}

}  // namespace assent
