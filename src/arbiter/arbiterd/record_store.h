// The arbiter's durable state: its tokens, its clusters and the records of their groups (rule R13).
// Changes take effect in memory immediately and are written to disk in numbered batches. The caller
// must not reveal a change until durable_batch() has reached the batch that contains it.
//
// A cluster is identified by its key. It can access only the records stored under that key,
// regardless of the cluster_id that it sends. Adding a key generates a new arbiter ID for that
// cluster. If a cluster is removed and added again, it therefore sees a new arbiter that is not yet
// in its configuration, rather than a known arbiter that has forgotten its votes.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "arbiter/arbiterd/cluster_record.h"
#include "arbiter/arbiterd/writer.h"
#include "consensus/wire/arbiter_codec.h"

namespace assent::arbiter {

struct StoreLimits {
    size_t clusters = 10'000;
    // assentd supports 16 groups, but a group gets a new record each time it is restored.
    size_t max_groups_per_cluster = 1'024;
    size_t groups = 50'000;
    DiskTestTimes disk_test{};
    size_t tokens = 1'024;
};

// Not thread-safe; use it only on the loop's thread.
class RecordStore {
  public:
    struct RequestResult {
        wire::ArbiterResponseFrame response;
        // The batch that must be durable before the response is sent.
        uint64_t batch = 0;
    };

    // Locks the directory and loads the records file, or creates it. Throws Failure on error.
    RecordStore(ledger::Env& env, const std::string& dir, const StoreLimits& limits,
                Writer::FailedFn on_failed);
    // Writes any pending changes, unless the disk is full.
    ~RecordStore();
    RecordStore(const RecordStore&) = delete;
    RecordStore& operator=(const RecordStore&) = delete;

    // Returns all clusters, indexed by the identity of their key.
    const std::map<std::string, ClusterRecord, std::less<>>& clusters() const { return clusters_; }
    ClusterRecord* find(std::string_view identity);
    // Adds a cluster. Returns an error if the identity exists with a different secret or the
    // cluster limit is reached. Adding the same key again changes nothing.
    Result<ClusterRecord*> add(const net::TlsKey& key);
    void remove(ClusterRecord& cluster);

    // Returns the tokens that have not expired.
    std::vector<pb::ArbiterToken> list_tokens() const;
    // Returns null if the token is unknown or has expired. Any change invalidates the pointer.
    const pb::ArbiterToken* find_token(const std::string& identity) const;
    // Returns whether anything has changed. A repetition can reduce the life and the uses of a valid
    // token, but never extends them. Returns an error if the token limit is reached.
    Result<bool> add_token(const pb::ArbiterToken& token);
    // Returns whether the token was valid.
    bool revoke_token(const std::string& identity);
    // Like add(), but a new cluster consumes one use of `token`, in the same batch.
    Result<void> add_with_token(const net::TlsKey& key, const std::string& token);

    RequestResult handle_request(ClusterRecord& cluster, const wire::ArbiterRequestFrame& request);
    // Takes the confirmed entries from a node's report (rule R24). They reach the disk with the
    // next call of save_confirmed_entries(), because no response depends on them.
    void record_report(ClusterRecord& cluster, const NodeReport& report);
    // Adds the confirmed entries that have changed to the next batch.
    void save_confirmed_entries();
    // Records a contact with the cluster and its current name. The time is written to disk at most
    // once per hour, and at a clean shutdown.
    void record_contact(ClusterRecord& cluster, const std::string& name);

    // Returns the number of the batch that includes all changes made so far.
    uint64_t latest_batch() const { return has_changes() ? next_batch_ : next_batch_ - 1; }
    uint64_t durable_batch() const { return durable_batch_; }
    // Passes the pending changes to the writer if it is idle. Call this at the end of every event
    // loop iteration.
    void flush();
    // Returns a descriptor that becomes readable when a write completes. The caller must then call
    // poll_writer(), which advances durable_batch().
    int event_fd() { return writer_->completion_event().fd(); }
    void poll_writer();

    uint64_t syncs() const { return writer_->syncs(); }
    std::string last_error() const { return writer_->last_error(); }
    // See Writer::describe_problem().
    std::string describe_disk_problem() const { return writer_->describe_problem(); }

  private:
    struct Changes {
        bool is_cluster_changed = false;
        std::set<ClusterId> groups;
    };

    void load(std::string_view batch, std::map<uint64_t, std::string>& identities);
    bool has_changes() const {
        return !changed_clusters_.empty() || !removed_clusters_.empty() || are_tokens_changed_;
    }
    std::string encode_changes() const;
    std::string encode_full_state() const;

    const StoreLimits limits_;
    const int64_t started_us_;
    std::unique_ptr<ledger::Env::Lock> lock_;
    std::map<std::string, ClusterRecord, std::less<>> clusters_;
    size_t group_count_ = 0;
    // The tokens by identity, including some that have expired.
    std::map<std::string, pb::ArbiterToken> tokens_;
    bool are_tokens_changed_ = false;
    // The clusters that have changed since the last flush.
    std::map<const ClusterRecord*, Changes> changed_clusters_;
    // The groups whose confirmed entry has changed since the last save_confirmed_entries().
    std::map<const ClusterRecord*, std::set<ClusterId>> advanced_groups_;
    // The clusters that have been removed since the last flush.
    std::vector<ArbiterId> removed_clusters_;
    // The number of the batch that will contain the pending changes.
    uint64_t next_batch_ = 1;
    uint64_t durable_batch_ = 0;
    std::unique_ptr<Writer> writer_;
};

}  // namespace assent::arbiter
