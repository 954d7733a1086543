// Opens, repairs and closes single groups while the others keep running. Use it on the loop's
// thread only.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "daemon/assentd/ledger_repairs.h"
#include "daemon/assentd/local_group.h"
#include "daemon/assentd/settings_keeper.h"

namespace assent {

class GroupSet {
  public:
    struct Hooks {
        // Starts a group that find() already returns, and stops one that it no longer returns.
        std::function<void(const std::string& name, LocalGroup&)> start;
        std::function<void(LocalGroup&, const std::string& reason)> stop;
        // Receives the arbiter key that is still readable in a damaged ledger.
        std::function<void(const std::string& name, const std::string& key)> on_arbiter_key;
        std::function<std::vector<NodeId>()> list_peers;
        std::function<void(NodeId to, const pb::Forwarded&)> send;
    };

    GroupSet(Loop& loop, ledger::Env& env, const DaemonOptions& options, Hooks hooks);

    // Opens all groups before it returns, except for those that fail, which it retries in the
    // background. Throws Failure if no configured group is open or can be repaired.
    void open_all(NodeId node, const NodeSettings& settings);
    // Opens and closes groups in the background to match `settings`. This function and reset() must
    // not be called while a group is handling an input.
    void update(const NodeSettings& settings);
    // Quarantines the data of a group, which then receives it from the other nodes.
    void reset(const std::string& name, const std::string& reason);
    // Closes all groups until the next update(), and keeps their data. Must not be called while a
    // group is handling an input.
    void close_all(const std::string& reason);
    // Must be called after each batch of the loop.
    void maybe_remove_bootstrap_file();
    // Destroys the open groups, which the caller must have stopped.
    void discard_all() { groups_.clear(); }

    // Returns null unless the group is open.
    LocalGroup* find(const std::string& name) const;
    // Returns the user of the attached application of an open or damaged group, if it is known.
    std::optional<uid_t> find_application_user(const std::string& name) const;
    // Provides the IDs of the users that the settings name, so that no group has to look one up.
    void set_user_ids(const UnixIds& ids);
    // Records the store of a process of user `uid` that has tried to attach to a closed group,
    // because a damaged ledger may drop the entries that this store no longer needs.
    void record_attach(uid_t uid, const pb::Attach& attach);
    // These functions iterate over the open groups.
    auto begin() const { return groups_.begin(); }
    auto end() const { return groups_.end(); }
    LedgerRepairs& repairs() { return repairs_; }
    // Returns whether a group runs with settings that have changed since.
    bool needs_restart() const { return needs_restart_; }
    // Returns why requests for the group must be retried later, or an empty string.
    std::string explain_closed_group(const std::string& name) const;
    // Describes the groups that cannot be opened for a reason other than repairable damage.
    std::vector<std::string> list_problems() const;
    // Describes the unrepaired damage in the ledgers of all groups, or returns an empty string.
    std::string describe_ledger_damage() const;

  private:
    struct WantedGroup {
        LocalGroupOptions options;
        // The settings that determine `options`.
        Section values;
        // Unknown while the settings are provisional.
        std::optional<uint32_t> generation;
        // A change of this setting applies without a restart.
        uint32_t min_version = 0;
    };
    struct OpeningGroup {
        // Distinguishes this call of open_group() from earlier ones.
        uint64_t attempt = 0;
        // Why the group's files could not be opened, or empty.
        std::string error{};
        // The error is damage that a peer can repair.
        bool is_damaged = false;
        // The damage that was last cut off. Another cut would only fill the disk with copies.
        std::string cut_damage{};
        // The remaining fields are used only while the ledger is damaged.
        int repair_rounds = 0;
        std::optional<StoreProgress> store{};
    };

    std::map<std::string, WantedGroup> list_wanted_groups(const NodeSettings& settings);
    LocalGroupOptions make_options(const DaemonConfig& config, const GroupConfig& group);
    // Creates or reads the files of a group. Thread-safe. Throws Failure.
    std::unique_ptr<LocalGroup> open_group_files(const WantedGroup& group);
    void start_group(const std::string& name, std::unique_ptr<LocalGroup> group);
    // Opens a wanted group in the background, and retries until that succeeds or close_group() is
    // called. Does nothing if the group is open or being opened.
    void open_group(const std::string& name);
    void load_group(const std::string& name, uint64_t attempt);
    bool is_opening(const std::string& name, uint64_t attempt) const;
    void repair_group(const std::string& name, uint64_t attempt,
                      const std::shared_ptr<repair::DamagedLedger>& ledger, Index applied,
                      int64_t retry_us);
    std::vector<NodeId> list_holders(const std::string& name, NodeId requester) const;
    // Stops a group at once. Its files are then closed in the background, where `after_close` runs
    // before any later open_group() reads them. A Failure from `after_close` is logged.
    void close_group(
        const std::string& name, const std::string& reason,
        std::function<void()> after_close = [] {});
    void close_group_files(std::unique_ptr<LocalGroup> group, std::function<void()> after_close);
    std::string make_path(const std::string& name) const { return options_.state_dir + "/" + name; }

    Loop& loop_;
    ledger::Env& env_;
    const DaemonOptions& options_;
    const Hooks hooks_;
    NodeId node_;
    // The first configuration determines the size, which changes only with a restart.
    std::shared_ptr<kv::ValueCache> kv_cache_;
    std::map<std::string, WantedGroup> wanted_;
    std::map<std::string, std::unique_ptr<LocalGroup>> groups_;
    std::map<std::string, OpeningGroup> opening_groups_;
    UnixIds user_ids_;
    // Opens and closes the files of groups, one job at a time.
    ReaderThread group_thread_{[this](std::function<void()> fn) { loop_.post(std::move(fn)); }};
    uint64_t last_group_job_ = 0;
    LedgerRepairs repairs_;
    // True while the file bootstrap.once permits the groups to bootstrap.
    bool has_bootstrap_file_ = false;
    bool needs_restart_ = false;
};

}  // namespace assent
