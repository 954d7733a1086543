// Scans of the store: a RocksDB snapshot, merged with the changes that are only in memory.
#include <rocksdb/db.h>
#include <rocksdb/snapshot.h>

#include "app/kv/retrying_files.h"
#include "app/kv/rocks_store.h"
#include "base/clock.h"

namespace assent::kv {

namespace {

constexpr std::chrono::minutes kLongestScan{10};  // as long as a request may take
constexpr size_t kAheadBytes = 512 << 10;         // read at once by a long scan
constexpr int64_t kRenewUs = 1'000'000;           // an iterator: it keeps files that were merged into others

}  // namespace

// `recent`: the changes that RocksDB does not have yet.
class RocksStore::Moment : public KvStore::View {
  public:
    Moment(const RocksStore& store, std::shared_ptr<const Changes> recent)
        : store_(store), db_(store.db_), since_(store.gaps_.begin()), snapshot_(db_.get()), recent_(std::move(recent)) {
    }
    ~Moment() override { store_.gaps_.end(); }
    Moment(const Moment&) = delete;
    Moment& operator=(const Moment&) = delete;
    bool takes_memory() const override { return !recent_->empty(); }
    void without_deadline() { has_deadline_ = false; }
    void scan(std::string_view from, std::string_view end, const Each& each) override {
        auto next = recent_->lower_bound(from);
        const auto changed_before = [&](std::string_view key) {
            for (; next != recent_->end() && next->first < key; ++next) {
                if (next->second && !each(next->first, *next->second)) return false;
            }
            return true;
        };
        const auto merge = [&](std::string_view key, std::string_view value) {
            if (!changed_before(key)) return false;
            if (next == recent_->end() || next->first != key) return each(key, value);
            const std::optional<std::string>& changed = next++->second;
            return !changed || each(key, *changed);
        };
        if (read(from, end, merge)) changed_before(end);
    }

  private:
    // False: `each` had enough.
    bool read(std::string_view from, std::string_view end, const Each& each) {
        if (!at_ || !reads_ahead_ || end != end_ || raw_now_us() - begun_us_ >= kRenewUs) begin(end);
        for (seek(from, end); at_->Valid(); at_->Next()) {
            if (!each(at_->key().ToStringView(), at_->value().ToStringView())) return false;
        }
        if (at_->status().IsTimedOut()) {
            at_.reset();
            throw ReadTimeout(
                "the scan passed over deleted keys, or waited for the disk, for ten minutes: narrow its prefix");
        }
        store_.check(at_->status(), "reading a range");
        return true;
    }

    // The first key that lives.
    void seek(std::string_view from, std::string_view end) {
        const std::string begin = store_.gaps_.skip(from, since_);
        const int64_t begun_us = raw_now_us();
        at_->Seek(begin);
        if (raw_now_us() - begun_us < store_.options_.gap_us || !at_->status().ok()) return;
        std::string_view first = at_->Valid() ? at_->key().ToStringView() : end;
        // What RocksDB does not have yet it gets later.
        for (auto c = recent_->lower_bound(from); c != recent_->end() && c->first < first; ++c) {
            if (c->second) first = c->first;
        }
        store_.gaps_.learn(from, first, since_);
    }

    // What it reads does not drive other data out of the cache. A scan that asks again is likely to want much.
    void begin(std::string_view end) {
        reads_ahead_ = at_ && end == end_;
        at_.reset();
        end_ = end;
        end_slice_ = end_;
        begun_us_ = raw_now_us();
        rocksdb::ReadOptions options;
        options.snapshot = snapshot_.snapshot();
        options.iterate_upper_bound = &end_slice_;
        options.fill_cache = false;
        if (has_deadline_) options.deadline = std::chrono::microseconds(db_->GetEnv()->NowMicros()) + kLongestScan;
        if (reads_ahead_) options.readahead_size = kAheadBytes;
        at_.reset(db_->NewIterator(options));
    }

    const RocksStore& store_;
    const std::shared_ptr<rocksdb::DB> db_;  // the store may have opened it anew
    const Gaps::Moment since_;
    rocksdb::ManagedSnapshot snapshot_;
    const std::shared_ptr<const Changes> recent_;
    std::string end_;
    rocksdb::Slice end_slice_;  // of it
    std::unique_ptr<rocksdb::Iterator> at_;
    bool reads_ahead_ = false;
    bool has_deadline_ = true;
    int64_t begun_us_ = 0;
};

// RocksDB gets the changes first. If it has to wait for disk space, or for a slow one, the view takes a copy of them:
// all views then have the same one, for nothing new is written for long.
std::unique_ptr<KvStore::View> RocksStore::view() {
    for (int i = 0; i < 10 && turning_.valid() && !files_->waits(); ++i) {
        if (turning_.wait_for(kTimeout) == std::future_status::ready) break;
    }
    if (turning_.valid() && turning_.wait_for(std::chrono::seconds(0)) == std::future_status::ready) end_turn();
    if (!turning_.valid() && !read_only_ && young_->has_changes() && show(*young_)) young_->written();
    if (!turning_.valid() && !young_->has_changes()) {
        copied_ = std::make_shared<const Changes>();
    } else if (!copied_ || copied_at_ != applied_ || !whole_) {
        auto copy = std::make_shared<Changes>();
        if (turning_.valid()) add(*older_.front(), *copy);
        add(*young_, *copy);
        copied_ = std::move(copy);
    }
    copied_at_ = applied_;
    return std::make_unique<Moment>(*this, copied_);
}

void RocksStore::add(const Recent& recent, Changes& to) {
    for (const Recent::Change& c : recent.changes()) {
        to.insert_or_assign(std::string(c.key), c.value ? std::optional<std::string>(*c.value) : std::nullopt);
    }
}

// RocksDB's deadlines are by the wall clock, whose step may fail a client's scan, but not one that the store cannot do without.
void RocksStore::scan(std::string_view from, std::string_view end, const Each& each) {
    const std::unique_ptr<View> now = view();
    static_cast<Moment&>(*now).without_deadline();
    now->scan(from, end, each);
}

}  // namespace assent::kv
