// A fake environment for the classes in src/daemon/group: an in-memory ledger, a core that only
// records events, and ports that discard their output. Tests override the functions that they want
// to observe.
#pragma once

#include <deque>
#include <functional>
#include <vector>

#include "daemon/group/core.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/ports.h"
#include "daemon/group/streams/decided_entry_cache.h"

namespace assent::test {

inline EntryPtr write_at(uint64_t index, std::string data = "", uint64_t epoch = 1) {
    auto e = std::make_shared<Entry>();
    e->index = Index(index);
    e->epoch = Epoch(epoch);
    e->data = data.empty() ? "write " + std::to_string(index) : std::move(data);
    return e;
}

inline EntryPtr other_at(uint64_t index, EntryKind kind = EntryKind::epoch) {
    auto e = std::make_shared<Entry>();
    e->index = Index(index);
    e->epoch = Epoch(1);
    e->kind = kind;
    return e;
}

inline EntryPtr cancel_at(uint64_t index, uint64_t target, const std::string& reason) {
    auto e = std::make_shared<Entry>();
    e->index = Index(index);
    e->epoch = Epoch(1);
    e->kind = EntryKind::cancel;
    e->cancel.index = Index(target);
    e->data = reason;
    return e;
}

class FakeEnvironment : public Core,
                        public ports::Clients,
                        public ports::Peers,
                        public ports::Multicast,
                        public ports::Ledger,
                        public ports::Clock {
  public:
    Ports ports() { return {*this, *this, *this, *this, *this}; }

    // ---- The ledger

    // The entries, starting at index 1.
    std::vector<EntryPtr> ledger;
    std::map<Epoch, uint64_t> epoch_digests;
    // Must be set before the first call to cache().
    DecidedIndexes delivered;
    std::string read_error;
    unsigned reads = 0;

    DecidedEntryCache& cache(uint64_t max_bytes = 8 << 20) {
        if (!cache_) cache_ = std::make_unique<DecidedEntryCache>(delivered, max_bytes);
        return *cache_;
    }
    // Discards the cache, as a restart of the daemon does.
    void reset_cache() { cache_.reset(); }
    // Decides all entries up to `upto`. An entry is cancelled if a CANCEL in the ledger names it.
    Index decide(uint64_t upto) {
        std::vector<DecidedEntry> entries;
        for (uint64_t i = delivered.confirm.value + 1; i <= upto; ++i) {
            DecidedEntry v{ledger[i - 1], nullptr};
            for (const EntryPtr& e : ledger) {
                if (e->kind == EntryKind::cancel && e->cancel.index.value == i) v.cancel = e;
            }
            entries.push_back(v);
        }
        DecidedEntryCache& entry_cache = cache();
        delivered = {Index(upto), ledger.back()->index};
        entry_cache.add(std::move(entries), delivered);
        return Index(upto);
    }
    // Completes the pending ledger reads. Returns false if there were none.
    bool finish_reads() {
        const auto finished = std::exchange(pending_reads_, {});
        for (const auto& done : finished) done();
        return !finished.empty();
    }

    // ---- The core and the remaining ports, which do nothing unless a test overrides them

    int64_t now_us = 1;
    // The events that were sent to the core.
    std::deque<Event> events;
    NodeId master_node;
    NodeId self{1};
    WriteAvailability availability_now;
    bool healthy = true;
    Index applied_index;
    std::vector<NodeId> view_nodes;
    Config voters{{1, 2}, {}, {}, {}};
    std::vector<EntryPtr> all_configs;
    std::vector<EntryPtr> all_directives;
    Index withheld_index;
    ClusterId cluster_id{1, 2};
    Index first_index{1};
    Index released;
    bool can_record_invalid_from = true;
    // The value that was last passed to record_invalid_from().
    Index invalid_from;
    Index compaction_point_index;
    // The gap that was last passed to record_gap().
    ports::WriteGap requested_gap;
    ports::WriteGap durable_gap;
    Index durable_index{1'000'000};
    // If this is not set, matched() returns durable_index.
    std::optional<Index> matched_index;
    Index accepted_index;

    void run(Event&& event) override { events.push_back(std::move(event)); }
    void post(Event&& event) override { run(std::move(event)); }
    bool is_master() const override { return master_node == self; }
    NodeId master() const override { return master_node; }
    const WriteAvailability& availability() const override { return availability_now; }
    bool is_application_healthy() const override { return healthy; }
    Index applied() const override { return applied_index; }
    const std::vector<NodeId>& online_nodes() const override { return view_nodes; }
    const Config& config() const override { return voters; }
    const std::vector<EntryPtr>& configs() const override { return all_configs; }
    ClusterId cluster() const override { return cluster_id; }
    const std::vector<EntryPtr>& directives() const override { return all_directives; }
    Index stored() const override { return durable_index; }
    Index first_withheld_index() const override { return withheld_index; }
    uint64_t last_fencing_number() const override { return 0; }
    Index matched() const override { return matched_index.value_or(durable_index); }
    Index first() const override { return first_index; }
    void release(Index applied) override { released = applied; }
    Index durable() const override { return durable_index; }
    Index accepted() const override { return accepted_index; }
    uint64_t epoch_digest(Epoch epoch) const override {
        const auto digest = epoch_digests.find(epoch);
        return digest == epoch_digests.end() ? 0 : digest->second;
    }
    std::optional<Position> position_at(Index index) const override {
        if (!index || index.value > ledger.size()) return {};
        return ledger[index.value - 1]->position();
    }

    void reply(uint64_t, const pb::Reply&) override {}
    void send(uint64_t, uint64_t, const pb::ServerFrame&) override {}
    void send(uint64_t, uint64_t, const std::shared_ptr<const std::string>&) override {}
    void send(uint64_t, pb::ToApplication&&) override {}
    size_t queued_bytes(uint64_t) const override { return 0; }
    ports::User user_of(uint64_t) const override { return {}; }
    void close(uint64_t, pb::Code, const std::string&) override {}

    void send(const std::vector<NodeId>&, std::string) override {}
    bool forward(NodeId, std::string) override { return false; }
    bool can_receive_from(NodeId) const override { return true; }
    std::vector<status::Link> connections() const override { return {}; }
    void send(std::string) override {}

    void submit(Persist&&) override {}
    void read(ports::Reader, Index from, Index upto, uint64_t max_bytes, ReadFn done) override {
        pending_reads_.push_back([this, from, upto, max_bytes, done = std::move(done)] {
            done(read_entries(from, upto, max_bytes));
        });
    }
    void record_divergence(const std::string&) override {}
    // Adds a SKIP entry at `index` for the whole write at `target`.
    void add_skip_entry(uint64_t index, uint64_t target) {
        const auto entry = std::make_shared<Entry>();
        entry->index = Index(index);
        entry->kind = EntryKind::skip;
        entry->skip = {Index(target)};
        entry->digest = index << 32;
        all_directives.push_back(entry);
    }
    void retire(const std::string&) override {}
    void record_retirement(const std::string&) override {}
    bool record_invalid_from(Index from) override {
        invalid_from = from;
        return can_record_invalid_from;
    }
    void request_quarantine(const std::string&, const std::optional<NodeState>&) override {}
    void record_gap(const ports::WriteGap& gap) override { requested_gap = gap; }
    ports::WriteGap recorded_gap() const override { return durable_gap; }
    ports::LedgerStats stats() const override {
        return {.compaction_point = compaction_point_index};
    }

    int64_t raw_us() const override { return now_us; }
    void wake_at(int64_t) override {}
    void wake_now() override {}

  private:
    Result<std::vector<EntryPtr>> read_entries(Index from, Index upto, uint64_t max_bytes) {
        std::vector<EntryPtr> out;
        if (from > upto) return out;
        ++reads;
        if (!read_error.empty()) return Error{read_error};
        uint64_t bytes = 0;
        for (uint64_t i = from.value; i <= std::min<uint64_t>(upto.value, ledger.size()); ++i) {
            bytes += accounted_bytes(*ledger[i - 1]);
            if (!out.empty() && bytes > max_bytes) break;
            out.push_back(ledger[i - 1]);
        }
        return out;
    }

    std::unique_ptr<DecidedEntryCache> cache_;
    std::vector<std::function<void()>> pending_reads_;
};

// The surroundings of a NullDriver, which are separate from those of the test.
struct NullDriverEnvironment {
    struct : FakeEnvironment, DriverCallbacks {
        void on_applied(Index, const std::vector<AppliedResult>&) override {}
        void on_query_response(Token, const Result<std::string>&, Index) override {}
        void on_digest(Index, uint64_t) override {}
        void on_store_replaced() override {}
    } unused;
};

// A driver without an application, whose functions do nothing.
class NullDriver : private NullDriverEnvironment, public ApplicationDriver {
  public:
    NullDriver() : ApplicationDriver("kv", unused.cache(), unused.ports(), unused, unused) {}

    const char* kind() const override { return "kv"; }
    ApplicationTraits traits() const override { return application_traits; }
    Result<WriteTraits> inspect_write(std::string_view) const override { return WriteTraits(); }
    void on_decided(Index) override {}
    void query(Token, Index, const std::string&, uint64_t) override {}
    void look_up_result(Token, Index) override {}
    void forget(Token) override {}
    void handle_session_closed(uint64_t) override {}
    void save_snapshot(const Snapshots::Client&) override {}
    void restore_snapshot(const Snapshots::Client&, const Snapshots::Restore&) override {}
    void compare_at(Index) override {}
    void set_diverged(const std::string&) override {}
    void flush() override {}
    Result<void> check_state() const override { return {}; }

    static constexpr ApplicationTraits kAttachedTraits{ApplicationTraits::Stamps::requested, true,
                                                       true, true};
    ApplicationTraits application_traits;

  private:
    ApplicationSession* session() override { return nullptr; }
    const ApplicationSession* session() const override { return nullptr; }
    Refusal check_save() const override { return {}; }
    Refusal check_restore(Snapshots::Restore&) const override { return {}; }
    void on_loaded(Index) override {}
    ApplicationStatus status_at(int64_t) const override { return {}; }
    std::string describe_divergence() const override { return {}; }
};

}  // namespace assent::test
