// Checks invariant I9 with random schedules: after any crash, the ledger contains everything that
// was reported as durable and nothing that was never written.
#include <map>
#include <random>

#include "ledger_helpers.h"

namespace assent::ledger {
namespace {

// The default number of schedules. "./check sim" selects more with LEDGER_SEEDS.
constexpr uint64_t kDefaultSeeds = 100;

size_t hash_of(const Entry& entry) { return std::hash<std::string>()(bytes_of(entry)); }

struct Model {
    NodeState state;
    // Maps the index of each entry to a hash of its contents.
    std::map<uint64_t, size_t> entries;
    uint64_t accepted_index = 0;
    // The position after which the ledger continues if it has no entry.
    Position base_position;
};

class Schedule {
  public:
    explicit Schedule(uint64_t seed) : random_(seed), env_(seed) {
        options_ = test_options(kMinSegmentBytes + kPageBytes * (seed % 3));
        reported_.state.ledger = options_.new_ledger_id;
        reported_.state.node = options_.node;
    }

    void run() {
        for (int restart = 0; restart < 6 && !::testing::Test::HasFatalFailure(); ++restart) {
            if (!open()) continue;
            for (int step = 0; step < 40 && one_in(60) == false && step_once(); ++step) {
            }
            if (store_ && one_in(5) && store_->close()) set_reported_state(possible_.back());
            crash();
        }
        open();
    }

  private:
    bool one_in(uint64_t n) { return random_() % n == 0; }

    void crash() {
        store_.reset();
        env_.crash(one_in(2) ? FaultEnv::Loss::blocks : FaultEnv::Loss(random_() % 4));
    }

    // Returns false if an injected fault prevented opening. The caller then crashes and retries.
    bool open() {
        RecoveryInfo recovery;
        if (one_in(6)) env_.fail(FaultEnv::Op(random_() % 6), 1 + random_() % 12);
        for (int attempt = 0;; ++attempt) {
            try {
                store_ = Store::open(env_, options_, recovery);
                break;
            } catch (const Failure& failure) {
                EXPECT_NE(std::string(failure.what()).find("made to fail"), std::string::npos)
                    << failure.what();
                if (attempt > 3) return false;
                crash();
            }
        }
        for (int op = 0; op < 6; ++op) env_.fail(FaultEnv::Op(op), UINT64_MAX);
        check(recovery);
        // Everything that recovery finds must be durable, so another crash must not change it.
        if (one_in(3)) {
            store_.reset();
            env_.crash(FaultEnv::Loss::everything);
            store_ = Store::open(env_, options_, recovery);
            check(recovery);
        }
        return true;
    }

    // The recovered state must be one of the states that the unreported units pass through.
    void check(const RecoveryInfo& recovery) {
        Model found;
        found.state = recovery.state;
        // Several failed starts in a row leave the state files too far ahead of the watermark.
        found.state.unverified = false;
        found.accepted_index = recovery.accepted_index.value;
        found.base_position = recovery.last;
        for (const EntryPtr& entry : read_all_entries(*store_))
            found.entries[entry->index.value] = hash_of(*entry);
        if (possible_.empty()) possible_.push_back(reported_);
        const Model* match = nullptr;
        for (const Model& model : possible_) {
            if (matches_model(model, found, recovery)) match = &model;
        }
        ASSERT_NE(match, nullptr) << "first " << recovery.first.value << " last "
                                  << to_string(recovery.last) << " mark "
                                  << recovery.accepted_index.value << ", reported up to "
                                  << (reported_.entries.empty()
                                          ? 0
                                          : reported_.entries.rbegin()->first);
        Model now = *match;
        now.state = found.state;
        // Remove the compacted entries from the model.
        now.entries = found.entries;
        now.base_position = found.base_position;
        set_reported_state(now);
    }

    bool matches_model(const Model& model, const Model& found, const RecoveryInfo& recovery) const {
        if (model.accepted_index != found.accepted_index) return false;
        if (found.state != model.state && found.state != unreported_state_) return false;
        if (found.entries.empty()) {
            const bool all_dropped =
                !model.entries.empty() && model.entries.rbegin()->first <= dropped_;
            return model.entries.empty() ? model.base_position.index == found.base_position.index
                                         : all_dropped;
        }
        if (model.entries.empty()) return false;
        // Only entries below the limit may have been compacted. All others must be present.
        const uint64_t first = recovery.first.value;
        if (first != model.entries.begin()->first && first > dropped_ + 1) return false;
        const auto kept = model.entries.lower_bound(first);
        return std::equal(kept, model.entries.end(), found.entries.begin(), found.entries.end());
    }

    void set_reported_state(Model model) {
        reported_ = std::move(model);
        unreported_state_ = reported_.state;
        possible_ = {reported_};
    }

    Persist make_unit(Model& model) {
        Persist unit;
        if (one_in(60)) return make_reset_unit(model);
        if (one_in(6)) {
            model.state.known_confirmed.position = store_->outline().last;
            unit.state = unreported_state_ = model.state;
            possible_.push_back(model);
            return unit;
        }
        const uint64_t last =
            model.entries.empty() ? model.base_position.index.value : model.entries.rbegin()->first;
        if (one_in(8)) {
            unit.state = model.state;
            unit.state->ballot = next(unit.state->ballot);
            unit.state->voted_for = NodeId(uint32_t(random_() % 3));
        }
        uint64_t follows = last + 1;
        // Compacted entries are decided, so they are never truncated.
        if (last > dropped_ && one_in(8)) {
            const uint64_t lowest = std::max(dropped_ + 1, model.entries.begin()->first);
            const uint64_t from =
                one_in(10) && !dropped_
                    ? 1
                    : last - std::min(last - std::min(lowest, last), random_() % 4);
            unit.truncate_from = Index(from);
            epoch_ += one_in(2);
            follows = from;
        }
        const uint64_t count = one_in(5) ? 0 : random_() % 5;
        for (uint64_t i = 0; i < count; ++i) {
            const size_t size = one_in(100) ? 9000 : random_() % 200;
            unit.append.push_back(
                test_entry(follows + i, epoch_, size, char('a' + random_() % 26)));
        }
        if (one_in(3))
            unit.accepted_index = Index(count > 0 ? follows + count - 1
                                                  : std::max(model.accepted_index, follows) - 1);
        // Models the store's order: the node state is written first, and then each record is one
        // step.
        if (unit.state) unreported_state_ = *unit.state;
        if (unit.truncate_from) {
            model.entries.erase(model.entries.lower_bound(unit.truncate_from.value),
                                model.entries.end());
            if (model.entries.empty()) model.base_position.index = prior(unit.truncate_from);
            model.accepted_index = std::min(model.accepted_index, unit.truncate_from.value - 1);
            possible_.push_back(model);
        }
        for (const EntryPtr& entry : unit.append) {
            model.entries[entry->index.value] = hash_of(*entry);
            if (unit.accepted_index == entry->index && entry == unit.append.back())
                model.accepted_index = entry->index.value;
            possible_.push_back(model);
        }
        if (unit.accepted_index) model.accepted_index = unit.accepted_index->value;
        if (unit.state) model.state = *unit.state;
        possible_.push_back(model);
        return unit;
    }

    Persist make_reset_unit(Model& model) {
        const uint64_t last =
            model.entries.empty() ? model.base_position.index.value : model.entries.rbegin()->first;
        model.base_position = {Epoch(++epoch_), Index(last + 1 + random_() % 50)};
        model.entries.clear();
        model.accepted_index = dropped_ = model.base_position.index.value;
        possible_.push_back(model);
        return make_compaction_unit(model.base_position, random_() % 100, true);
    }

    // Returns false if an injected fault occurred.
    bool step_once() {
        if (one_in(80)) env_.fail(FaultEnv::Op(random_() % 6), 1 + random_() % 6);
        if (one_in(12) && !reported_.entries.empty()) {
            const uint64_t last = reported_.entries.rbegin()->first;
            const uint64_t limit = last - std::min(last - 1, random_() % 20);
            if (limit <= dropped_) return true;
            const auto entry = store_->read(Index(limit), Index(limit), 1);
            if (!entry) return false;
            const Persist compaction_point =
                make_compaction_unit(entry->front()->position(), random_() % 100);
            if (!store_->write(std::span(&compaction_point, 1)) || !store_->sync()) return false;
            dropped_ = limit;
            if (!compact(*store_, Index(limit))) return false;
            reported_.base_position = store_->outline().last;
            reported_.entries.erase(reported_.entries.begin(),
                                    reported_.entries.lower_bound(store_->first().value));
            set_reported_state(reported_);
        }
        Model model = reported_;
        std::vector<Persist> batch(1 + random_() % 4);
        for (Persist& unit : batch) unit = make_unit(model);
        // The batch's last node state may be on disk from the moment write() is called.
        for (Model& possible : possible_) {
            if (possible.state != model.state) possible.state = reported_.state;
        }
        if (!store_->write(batch)) return false;
        for (Model& possible : possible_) possible.state = model.state;
        // Sometimes crash before the sync.
        if (one_in(30) || !store_->sync()) return false;
        set_reported_state(model);
        if (one_in(10) && !store_->seal()) return false;
        return !store_->needs_next_segment() || one_in(2) || store_->prepare_next_segment();
    }

    std::mt19937_64 random_;
    FaultEnv env_;
    LedgerOptions options_;
    std::unique_ptr<Store> store_;
    Model reported_;
    // The states that a crash at this point could leave.
    std::vector<Model> possible_;
    NodeState unreported_state_;
    uint64_t dropped_ = 0;
    uint64_t epoch_ = 1;
};

TEST(LedgerCrash, ReportedDataSurvivesAnyCrash) {
    const char* only = std::getenv("LEDGER_SEED");
    const uint64_t first = only ? std::strtoull(only, nullptr, 10) : 1;
    const char* count = std::getenv("LEDGER_SEEDS");
    const uint64_t seeds = count ? std::strtoull(count, nullptr, 10) : kDefaultSeeds;
    for (uint64_t seed = first; seed < first + (only ? 1 : seeds); ++seed) {
        SCOPED_TRACE("LEDGER_SEED=" + std::to_string(seed));
        Schedule(seed).run();
        if (::testing::Test::HasFailure()) return;
    }
}

}  // namespace
}  // namespace assent::ledger
