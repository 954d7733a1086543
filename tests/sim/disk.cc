#include "disk.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "consensus/core/invariants.h"
#include "consensus/core/text.h"
#include "consensus/ledger/replay.h"

namespace assent::sim {
namespace {

using ledger::FaultEnv;
using ledger::Store;

constexpr const char* kLedgerDirectory = "/ledger";
constexpr int64_t kSealDelayUs = 750'000;
constexpr Span kScrubDelay{1'000, 1'000'000};
// The interval between checks for free space.
constexpr int64_t kSpaceCheckIntervalUs = 500'000;

bool is_same_content(const DiskContent& a, const DiskContent& b) {
    if (a.accepted_index != b.accepted_index || a.entries.size() != b.entries.size()) return false;
    // Compare from the end, because that is where the contents differ, if at all.
    return std::equal(a.entries.rbegin(), a.entries.rend(), b.entries.rbegin(),
                      [](const EntryPtr& x, const EntryPtr& y) {
                          return x == y || is_same_entry(*x, *y);
                      });
}

// Returns whether `found` is `written`, apart from the flags that recovery may set (rule R25).
bool is_recovered_from(const NodeState& found, NodeState written) {
    written.unverified |= found.unverified;
    written.rolled_back |= found.rolled_back;
    return found == written;
}

void truncate(DiskContent& content, Index from) {
    if (from.value <= content.entries.size()) content.entries.resize(from.value - 1);
    content.accepted_index = std::min(content.accepted_index, prior(from));
}

size_t entries_in(const std::vector<Persist>& batch) {
    size_t count = 0;
    for (const Persist& unit : batch) count += unit.append.size();
    return count;
}

std::string describe_content(const DiskContent& c) {
    return fmt::format(
        "{} entries, the last {}, accepted {}, ballot {} for node {}{}, "
        "forgotten incarnation {}",
        c.entries.size(),
        c.entries.empty() ? "none" : assent::to_string(c.entries.back()->position()),
        c.accepted_index.value, c.state.ballot.value, c.state.voted_for.value,
        c.state.rolled_back ? ", rolled back" : "", c.state.forgotten_start_count);
}

}  // namespace

Disk::Disk(Schedule& schedule, uint64_t seed, NodeId node, Span latency, uint64_t segment_bytes,
           Hooks hooks)
    : schedule_(schedule), random_(seed), hooks_(std::move(hooks)), env_(seed), latency_(latency) {
    options_.dir = kLedgerDirectory;
    options_.segment_bytes = segment_bytes;
    options_.node = node;
    options_.watermark = std::make_shared<ledger::WatermarkPage>();
    env_.on_operation([this](FaultEnv::Op op, const std::string& path) { operation(op, path); });
}

void Disk::apply_reset(DiskContent& content, const Persist& unit) const {
    content.entries = hooks_.decided(unit.compaction_point->position.index);
    content.accepted_index = unit.compaction_point->position.index;
}

void Disk::apply_request(DiskContent& content, const Persist& unit) const {
    if (unit.state) content.state = *unit.state;
    if (unit.truncate_from) truncate(content, unit.truncate_from);
    if (unit.resets_ledger) apply_reset(content, unit);
    content.entries.insert(content.entries.end(), unit.append.begin(), unit.append.end());
    if (unit.accepted_index) content.accepted_index = *unit.accepted_index;
}

// Called before each file operation, and throws to simulate a crash.
void Disk::operation(FaultEnv::Op op, const std::string& path) {
    if (operations_until_crash_ != 0 && --operations_until_crash_ == 0) throw SimulatedCrash();
    if (loses_batch_ && op == FaultEnv::Op::sync && path.find("segment") != path.npos &&
        entries_in(batch_) > 2) {
        loses_batch_ = false;
        holes_ = true;
        crash_cause_ = ExitCause::power;
        throw SimulatedCrash();
    }
    // Crash at the worst moment, when stale data beyond the end of the ledger looks like the next
    // record.
    if (faults_cleared_ || !store_ || stale_records_.empty() ||
        !stale_records_.count(end_at_start_ + store_->bytes()))
        return;
    if (random_.one_in(2)) return;
    crash_cause_ = ExitCause::kill;
    throw SimulatedCrash();
}

// Startup and shutdown.

Disk::OpenResult Disk::open(LedgerId fresh) {
    discard_process_state();
    options_.new_ledger_id = fresh;
    OpenResult result;
    const uint64_t failed = env_.failed();
    if (!failing_starts_.empty()) {
        env_.fail(FaultEnv::Op::write, failing_starts_.back());
        failing_starts_.pop_back();
    }
    try {
        ledger::RecoveryInfo opened;
        store_ = Store::open(env_, options_, opened);
        result.content.state = opened.state;
        result.content.accepted_index = opened.accepted_index;
        result.start_number = opened.start_number;
        result.compaction_point = opened.compaction_point;
        if (opened.compaction_point)
            result.content.entries = hooks_.decided(prior(store_->first()));
        store_->for_each(Index(1),
                         [&](const EntryPtr& entry) { result.content.entries.push_back(entry); });
    } catch (const SimulatedCrash&) {
        result.reason = "crashed during startup";
        if (consume_crash() == ExitCause::power)
            power_loss();
        else
            kill();
        return result;
    } catch (const ledger::LedgerDamage& damage) {
        result.reason = damage.what();
        if (!damaged_) result.violation = "I9: an undamaged ledger was refused: " + result.reason;
        kill();
        repair_closed_ledger();
        return result;
    } catch (const Failure& failure) {
        result.reason = failure.what();
        result.refused = env_.failed() == failed;
        if (result.refused && !damaged_)
            result.violation = "I9: an undamaged ledger was refused: " + result.reason;
        kill();
        return result;
    }
    result.open = true;
    options_.initial_state.reset();
    store_->set_space_waiter([this](const std::string&) { return wait_for_space(); });
    result.violation = check_recovered(result.content);
    if (std::exchange(damaged_, false)) check_loss(result);
    for (const Persist& unit : unsynced_) {
        for (const EntryPtr& e : unit.append) {
            if (unit.accepted_index == e->index) accepted_.insert(e->position());
        }
    }
    find_stale_records();
    synced_ = result.content;
    unsynced_.clear();
    return result;
}

// Decides whether the injected damage has cost synced records, and checks that the ledger has
// marked itself accordingly (rule R25).
void Disk::check_loss(OpenResult& result) {
    const NodeState& state = result.content.state;
    const bool is_marked = state.rolled_back || (is_damage_near_tail_ && state.unverified);
    result.lost_data =
        !result.violation.empty() || (state.rolled_back && !synced_.state.rolled_back);
    if (is_marked && state.ballot >= synced_.state.ballot) result.violation.clear();
}

// Repair (rule R25).

std::vector<repair::Response> Disk::ask_peers(const repair::Request& request) const {
    return hooks_.ask_peers ? hooks_.ask_peers(request) : std::vector<repair::Response>();
}

repair::Response Disk::respond(const repair::Request& request) const {
    if (damaged_ledger_) return damaged_ledger_->respond(request);
    if (!store_) return {};
    const ledger::LedgerImage image = store_->image();
    const auto read = [this](Index index) {
        const auto entries = store_->read(index, index, 1);
        return entries ? *entries : std::vector<EntryPtr>();
    };
    const bool is_intact = !scrubber_ || scrubber_->damage().empty();
    return repair::respond(request, {image.cluster, store_->first(), image.last, is_intact, read});
}

// The next start finds out whether the repair has succeeded.
void Disk::repair_closed_ledger() {
    try {
        repair::DamagedLedger ledger(env_, kLedgerDirectory);
        if (ledger.repair(ask_peers(ledger.make_request())) ==
            repair::DamagedLedger::Outcome::unchanged)
            damaged_ledger_.emplace(std::move(ledger));
    } catch (const SimulatedCrash&) {
        if (consume_crash() == ExitCause::power)
            power_loss();
        else
            kill();
    } catch (const Failure&) {
        kill();
    }
}

// Only a damaged disk is scrubbed, which saves time.
void Disk::scrub_later() {
    schedule_.after(random_.pick(kScrubDelay), [this, incarnation = incarnation_] {
        if (incarnation == incarnation_ && store_ && damaged_) scrub();
    });
}

void Disk::scrub() {
    if (busy_ || blocked_for_us() > 0 || is_full()) return scrub_later();
    if (!scrubber_) scrubber_.emplace(env_, [this] { return store_->image(); });
    const bool has_succeeded = run_operation([this] {
        const uint64_t failed = env_.failed();
        const repair::Scrubber::Step step = scrubber_->step(UINT64_MAX);
        const bool has_gap = !scrubber_->damage().empty();
        damaged_ = has_gap || !step.repair.is_empty() || env_.failed() != failed;
        if (Result<void> result = store_->repair(step.repair); !result || !has_gap) return result;
        return store_->repair(scrubber_->plan_repair(ask_peers(scrubber_->make_request())));
    });
    if (has_succeeded) scrub_later();
}

void Disk::seal_later() {
    schedule_.after(kSealDelayUs, [this, incarnation = incarnation_, batches = ++batches_] {
        if (incarnation == incarnation_ && batches == batches_ && !busy_ && blocked_for_us() <= 0 &&
            store_->should_seal())
            run_operation([this] { return store_->seal(); });
    });
}

// Checks that recovery found all synced requests, followed by a prefix of the unsynced ones.
// Returns the violation or an empty string.
std::string Disk::check_recovered(const DiskContent& found) const {
    if (!synced_.state.ledger) return "";
    bool state = is_recovered_from(found.state, synced_.state);
    for (const Persist& unit : unsynced_)
        state = state || (unit.state && is_recovered_from(found.state, *unit.state));
    DiskContent expected = synced_;
    bool content = is_same_content(found, expected);
    const auto next = [&](auto&& change) {
        if (content) return;
        change();
        content = is_same_content(found, expected);
        // A record may combine an unsynced header from an earlier incarnation with the body of a
        // later copy of the same entry. The acceptance in that header is valid, because it was
        // really given.
        const bool old_head =
            !found.entries.empty() && accepted_.contains(found.entries.back()->position());
        if (!content && old_head && found.accepted_index == found.entries.back()->index) {
            const Index accepted_index =
                std::exchange(expected.accepted_index, found.accepted_index);
            content = is_same_content(found, expected);
            expected.accepted_index = accepted_index;
        }
    };
    for (const Persist& unit : unsynced_) {
        if (unit.truncate_from) next([&] { truncate(expected, unit.truncate_from); });
        if (unit.resets_ledger) next([&] { apply_reset(expected, unit); });
        for (const EntryPtr& entry : unit.append) next([&] { expected.entries.push_back(entry); });
        if (unit.accepted_index) next([&] { expected.accepted_index = *unit.accepted_index; });
    }
    if (state && content) return "";
    return fmt::format("I9: node {} recovered {}, but it had synced {}{}", options_.node.value,
                       describe_content(found), describe_content(synced_),
                       damaged_ ? " (the disk is damaged)" : "");
}

void Disk::discard_process_state() {
    first_at_close_ = first();
    ++incarnation_;
    scrubber_.reset();
    damaged_ledger_.reset();
    store_.reset();
    queue_.clear();
    unsynced_.insert(unsynced_.end(), std::make_move_iterator(batch_.begin()),
                     std::make_move_iterator(batch_.end()));
    batch_.clear();
    busy_ = false;
    woken_ = false;
    space_ = DiskSpace::sufficient;
    if (std::exchange(waiting_for_space_, false) && is_full()) env_.set_free_bytes(0);
}

void Disk::kill() {
    discard_process_state();
    env_.crash(FaultEnv::Loss::nothing);
}

void Disk::power_loss() {
    discard_process_state();
    options_.watermark->erase();
    using Loss = FaultEnv::Loss;
    constexpr Loss kLosses[] = {Loss::everything, Loss::some, Loss::some, Loss::blocks,
                                Loss::blocks};
    env_.crash(holes_ ? Loss::holes : kLosses[random_.below(std::size(kLosses))]);
    holes_ = false;
}

// Writes and syncs.

void Disk::submit(Persist unit) {
    queue_.push_back(std::move(unit));
    if (busy_ || woken_) return;
    // The ledger thread takes all requests that are queued when it wakes up.
    woken_ = true;
    schedule_.after(random_.between(0, 50), [this, incarnation = incarnation_] {
        if (incarnation != incarnation_) return;
        woken_ = false;
        work();
    });
}

void Disk::work() {
    if (busy_) return;
    if (queue_.empty()) return prepare();
    busy_ = true;
    batch_.swap(queue_);
    // Small writes are more likely to end exactly at a stale record.
    const bool small = hooks_.small_writes && !stale_records_.empty();
    if (small) hooks_.small_writes(true);
    const bool written = run_operation([this] { return store_->write(batch_); });
    if (small) hooks_.small_writes(false);
    if (written) schedule_step(&Disk::sync);
}

// Finds intact records beyond the end of the ledger, which remain from a partially lost write.
void Disk::find_stale_records() {
    stale_records_.clear();
    const auto [last, end] = store_->write_position();
    end_at_start_ = end;
    if (last.number == 0) return;
    const std::string bytes = env_.contents(last.path);
    const std::string_view all(bytes);
    const uint64_t last_index = std::min<uint64_t>(bytes.size(), end_at_start_ + (16 << 10));
    for (uint64_t at = end_at_start_; at + ledger::kRecordHeaderBytes <= last_index;
         at += ledger::kRecordAlign) {
        ledger::RecordHeader h;
        if (!ledger::parse_record(all.substr(at, ledger::kRecordHeaderBytes), h) ||
            h.segment_tag != last.tag)
            continue;
        const uint32_t size = ledger::record_bytes(h.payload_size);
        if (at + size <= bytes.size() && ledger::verify_record(all.substr(at, size), h))
            stale_records_.insert(at);
    }
}

void Disk::sync() {
    if (!run_operation([this] { return store_->sync(); })) return;
    const std::vector<Persist> batch = std::exchange(batch_, {});
    for (const Persist& unit : batch) {
        apply_request(synced_, unit);
        hooks_.synced(unit);
    }
    hooks_.completed(batch.back().seq);
    seal_later();
    check_space();
    if (!run_operation([this] { return store_->compact(space_ != DiskSpace::sufficient); })) return;
    if (can_prepare() && store_->needs_next_segment_urgently()) return prepare();
    busy_ = false;
    work();
}

// Performs one step of preparing the next segment, if that is due. The store is asked only once,
// because rare branches can make it respond differently each time.
void Disk::prepare() {
    busy_ = can_prepare();
    if (!busy_) {
        if (!queue_.empty()) work();
        return;
    }
    if (!run_operation([this] { return store_->prepare_next_segment(); })) return;
    check_space();
    schedule_step(&Disk::work);
}

void Disk::schedule_step(void (Disk::*step)()) {
    const int64_t latency_us = random_.pick(latency_) * int64_t(factor_);
    schedule_.after(std::max(latency_us, blocked_for_us()),
                    [this, step, incarnation = incarnation_] {
                        if (incarnation != incarnation_) return;
                        if (blocked_for_us() > 0) return schedule_step(step);
                        if (step == &Disk::work) busy_ = false;
                        (this->*step)();
                    });
}

template <typename F> bool Disk::run_operation(F&& operation) {
    ExitCause cause = ExitCause::failure;
    std::string reason;
    try {
        const Result<void> result = operation();
        if (result) return true;
        reason = result.error();
    } catch (const SimulatedCrash&) {
        cause = consume_crash();
        reason = "crashed during a disk operation";
    }
    report_exit(cause, reason);
    return false;
}

void Disk::report_exit(ExitCause cause, const std::string& reason) {
    schedule_.after(0, [this, cause, reason, incarnation = incarnation_] {
        if (incarnation == incarnation_) hooks_.on_exit(cause, reason);
    });
}

// Like the real ledger, this does not return entries that a queued request will truncate.
Result<std::vector<EntryPtr>> Disk::read(Index from, Index last_index, uint64_t max_bytes) {
    for (const std::vector<Persist>* units : {&batch_, &queue_}) {
        for (const Persist& unit : *units) {
            if (unit.truncate_from) last_index = std::min(last_index, prior(unit.truncate_from));
            if (unit.resets_ledger) last_index = Index();
        }
    }
    if (from > last_index) return Error{"the entries are about to be truncated"};
    bool unreadable = false;
    auto entries = store_->read(from, last_index, max_bytes, &unreadable);
    if (unreadable) report_exit(ExitCause::failure, entries.error());
    return entries;
}

std::vector<EntryPtr> Disk::stored(Index from) {
    std::vector<EntryPtr> all;
    for (;;) {
        auto piece = read(all.empty() ? from : next(all.back()->index), Index(UINT64_MAX), 1 << 20);
        if (!piece) return all;
        all.insert(all.end(), piece->begin(), piece->end());
    }
}

// Disk space.

void Disk::fill(uint64_t space, int64_t for_us) {
    env_.set_free_bytes(space);
    full_until_ = schedule_.now() + for_us;
    if (store_) check_space();
    schedule_.after(for_us, [this] {
        if (!is_full()) free_space();
    });
}

void Disk::free_space() {
    full_until_ = 0;
    waiting_for_space_ = false;
    env_.set_free_bytes(UINT64_MAX);
    if (!store_) return;
    check_space();
    // The next segment is created now or after one of the following checks.
    if (!busy_) work();
    if (store_->shortage_reason().empty()) return;
    schedule_.after(kSpaceCheckIntervalUs, [this, incarnation = incarnation_] {
        if (incarnation == incarnation_ && !is_full()) free_space();
    });
}

void Disk::check_space() {
    DiskSpace found = is_full() ? DiskSpace::low : DiskSpace::sufficient;
    if (!store_->shortage_reason().empty())
        found = store_->is_segment_nearly_full() ? DiskSpace::exhausted : DiskSpace::low;
    if (waiting_for_space_) found = DiskSpace::exhausted;
    if (std::exchange(space_, found) != found) hooks_.space(found);
}

// Lets the write proceed immediately but delays its completion until there is space, which looks
// the same to the daemon.
bool Disk::wait_for_space() {
    waiting_for_space_ = is_full();
    env_.set_free_bytes(UINT64_MAX);
    check_space();
    return true;
}

// Fault injection.

Disk::ExitCause Disk::consume_crash() {
    const ExitCause cause = crash_cause_;
    std::tie(operations_until_crash_, crash_cause_) =
        std::exchange(next_crash_, {0, ExitCause::kill});
    return cause;
}

void Disk::crash_at(uint64_t nth, ExitCause cause) {
    operations_until_crash_ = nth;
    crash_cause_ = cause;
}

void Disk::clear_faults() {
    faults_cleared_ = true;
    factor_ = 1;
    hangs_until_ = 0;
    operations_until_crash_ = 0;
    next_crash_.first = 0;
    loses_batch_ = false;
    failing_starts_.clear();
    env_.cancel_failures();
    free_space();
}

void Disk::wipe() {
    discard_process_state();
    options_.watermark->erase();
    env_.wipe();
    synced_ = DiskContent();
    unsynced_.clear();
    accepted_.clear();
    damaged_ = false;
}

Disk::Copy Disk::copy() const {
    Copy c{env_.durable(), synced_, unsynced_, damaged_};
    c.unsynced.insert(c.unsynced.end(), batch_.begin(), batch_.end());
    return c;
}

void Disk::restore(const Copy& copy) {
    discard_process_state();
    options_.watermark->erase();
    env_.wipe();
    for (const auto& [path, contents] : copy.files) env_.set_contents(path, contents);
    synced_ = copy.synced;
    damaged_ = copy.is_damaged;
    is_damage_near_tail_ = true;
    unsynced_ = copy.unsynced;
}

std::string Disk::damage(std::string_view in_path) {
    auto files = env_.durable();
    std::erase_if(files, [in_path](const auto& file) {
        return file.second.empty() || file.first.find("/aside-") != std::string::npos ||
               file.first.find(in_path) == std::string::npos;
    });
    if (damaged_ || files.empty()) return "";
    const FileOffset location = random_location(files);
    const bool seen = random_.one_in(2);
    const std::string where = fmt::format(" at offset {} of {}", location.offset, location.path);
    is_damage_near_tail_ =
        !store_ || std::ranges::none_of(store_->image().files, [&](const auto& file) {
            return file.second.path > location.path;
        });
    damaged_ = true;
    scrub_later();
    if (random_.one_in(3)) {
        const char byte = char(files.at(location.path)[location.offset] ^ (1 << random_.below(8)));
        env_.damage(location.path, location.offset, std::string_view(&byte, 1), seen);
        return "a bit is flipped" + where;
    }
    env_.destroy_block(location.path, location.offset, seen);
    return "a block is destroyed" + where;
}

Disk::FileOffset Disk::random_location(const std::map<std::string, std::string>& files) {
    if (store_ && random_.one_in(3)) {
        const auto [last, end] = store_->write_position();
        const auto file = files.find(last.path);
        if (file != files.end() && end <= file->second.size()) return {last.path, end - 1};
    }
    const auto file = std::next(files.begin(), std::ptrdiff_t(random_.below(files.size())));
    return {file->first, random_.below(file->second.size())};
}

}  // namespace assent::sim
