// All versions of all keys, in a B+ tree that copies the nodes that a frozen view shares.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string_view>

#include "etcd/store/record.h"

namespace assent::etcd {

// The bytes that a record counts against the quota in addition to its key and value. The number is
// just below the minimum in etcd's database, so that data which fits a quota in etcd also fits it
// here. It is part of the replicated format.
inline constexpr uint64_t kRecordOverheadBytes = 40;

inline uint64_t measure_record(const Record& record) {
    return kRecordOverheadBytes + record.key.size() + record.value_size;
}

// The read-only operations of the index. A key is live if its newest version is not a deletion.
class KeyView {
  public:
    // The revision that selects the newest versions.
    static constexpr int64_t kNewest = INT64_MAX - 1;
    enum class Direction { ascending, descending };
    // Returns whether to continue. It must not change the index.
    using Visitor = std::function<bool(const RecordPtr&)>;

    // One version of a key. Reads see it at the revisions in [from, until), which is an empty
    // interval for a deletion.
    struct Version {
        RecordPtr record;
        int64_t from = 0;
        int64_t until = 0;

        bool is_visible_at(int64_t revision) const { return from <= revision && revision < until; }
    };

    // Returns the version of a key at a revision, or null if the key did not exist then.
    RecordPtr find(std::string_view key, int64_t revision = kNewest) const;
    // Visits the keys that existed at a revision. Returns false if the visitor has stopped.
    bool visit(KeyRange range, int64_t revision, Direction direction, const Visitor& visitor) const;
    // Counts the keys that existed at a revision. The time is logarithmic for kNewest, and
    // otherwise grows with the number of later changes in the range.
    size_t count_keys(KeyRange range, int64_t revision = kNewest) const;
    // Counts all versions in a range in logarithmic time. The result includes obsolete versions,
    // so it differs between replicas.
    size_t count_versions(KeyRange range) const;
    // Visits all versions, including obsolete ones.
    void visit_versions(const std::function<void(const Version&)>& visitor) const;
    size_t live_count() const { return root_.live_count; }

  protected:
    struct Node;
    // A subtree and its summary.
    struct Branch {
        std::shared_ptr<Node> node;
        // The first record, or null if the tree is empty.
        const Record* first = nullptr;
        size_t version_count = 0;
        size_t live_count = 0;
        // No version begins before `oldest_revision`, and none begins or ends after
        // `changed_revision`. The bounds need not be tight.
        int64_t oldest_revision = INT64_MAX;
        int64_t changed_revision = 0;
    };
    // A position is a number of versions, counted in the order of keys and then of revisions.
    struct Place {
        size_t position = 0;
        // The version before the position, if it belongs to the key that was searched.
        const Version* version = nullptr;
    };
    // The positions [begin, end).
    struct Span {
        size_t begin = 0;
        size_t end = 0;
    };

    // Returns the place after all versions of `key` up to `revision`.
    Place locate(std::string_view key, int64_t revision) const;
    Span locate(KeyRange range) const;

    Branch root_;

  private:
    static bool visit(const Branch& branch, size_t start, Span span, int64_t revision,
                      Direction direction, const Visitor& visitor);
    static size_t count_keys(const Branch& branch, size_t start, Span span, int64_t revision);
};

// Not thread-safe. A plain copy of the base class is valid only until the next change.
class KeyIndex : public KeyView {
  public:
    KeyIndex();

    // Returns a view that later changes do not affect and that any thread may read. It takes
    // constant time.
    KeyView freeze() const;

    // Adds the newest version of a key, whose revision must not be lower than those of the other
    // versions. Returns the live version that it replaces, or null.
    RecordPtr append(RecordPtr record);
    // Reverts the last append() for a key.
    void remove_newest(std::string_view key);
    // Removes and returns the oldest version of a key if it is needed neither for reads nor for
    // events from `compact_revision` on. Otherwise, returns null.
    RecordPtr remove_obsolete(std::string_view key, int64_t compact_revision);
    // Removes and returns the oldest version of a key, or returns null if there is none.
    RecordPtr remove_oldest(std::string_view key);

    uint64_t live_bytes() const { return live_bytes_; }
    uint64_t live_digest() const { return live_digest_; }

  private:
    // Returns the version at a position if it belongs to `key`, and otherwise null.
    const Version* find_at(size_t position, std::string_view key) const;
    void insert_at(size_t position, Version version);
    RecordPtr erase_at(size_t position);
    void set_end(size_t position, int64_t until);

    // Passes the leaf that contains `position`, and the position within it, to `change`. `change`
    // returns the effect on the summaries.
    struct Effect;
    template <typename Change> void change_leaf(size_t position, const Change& change);
    template <typename Change>
    Effect change_leaf(Branch& branch, size_t position, const Change& change);
    // Returns the node of a branch, after copying it if a frozen view may share it.
    Node& make_writable(Branch& branch);
    void rebalance(Node& parent, size_t child);
    static void summarize(Branch& branch);
    void count_live(const Record& record, int sign);

    // Only the nodes of this generation may be changed in place.
    mutable uint64_t generation_ = 0;
    uint64_t live_bytes_ = 0;
    uint64_t live_digest_ = 0;
};

}  // namespace assent::etcd
