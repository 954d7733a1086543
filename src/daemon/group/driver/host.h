// The interface between a group and its application, which is either built into the daemon or runs
// as an attached process.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "daemon/app/application.h"
#include "consensus/core/update.h"
#include "daemon/group/driver/snapshots.h"

namespace assent {

// Receives the notifications that a host sends to its group, other than events for the core. The
// host calls these functions only from flush(), from tick(), or while it is handling input from the
// application.
class HostListener {
  public:
    virtual ~HostListener() = default;
    // Reports that all entries up to `upto` are applied. `results` contains the non-empty write
    // results in index order.
    virtual void on_applied(Index upto, const std::vector<AppliedResult>& results) = 0;
    // Reports the response to Host::query() or Host::look_up_result(). The response is valid for
    // the state at index `applied`.
    virtual void on_query_response(Token token, const Result<std::string>& response,
                                   Index applied) = 0;
    // Reports that the application crashed while it was running the query. The query must not be
    // sent to another application, because it may have caused the crash.
    virtual void on_query_interrupted([[maybe_unused]] Token token) {}
    // Reports the digest of the application's state after exactly the entries up to `index`.
    virtual void on_digest(Index index, uint64_t digest) = 0;
    // Reports how long the application took to compute a digest.
    virtual void on_digest_duration([[maybe_unused]] int64_t duration_us) {}
    // Reports the digest of an attached application's write results in the interval that ends at
    // `index`.
    virtual void on_results_digest(Index index, uint64_t digest) = 0;
    // Reports the lease changes of the built-in application, which has applied the entries up to
    // `upto`.
    virtual void on_lease_changes([[maybe_unused]] Index upto,
                                  [[maybe_unused]] const std::vector<LeaseChange>& changes) {}
    // Reports that the application has started with an empty store or has loaded a snapshot.
    virtual void on_store_replaced() = 0;
};

struct HostStatus {
    AppState state = AppState::healthy;
    // A human-readable explanation of the state, or empty if there is nothing to report.
    std::string reason;
    // The applied index that the application's store would still have after a power loss.
    Index durable;
    // The application has not delivered a requested checkpoint in time.
    bool is_checkpoint_overdue = false;
    // The attached application's last report, or null.
    std::shared_ptr<const pb::ApplicationReport> report{};
    // The application has existing data, and the group has confirmed no write without it.
    bool awaits_import = false;
};

class Host {
  public:
    virtual ~Host() = default;

    // Returns the kind of application for the status output, such as "kv" or "attached".
    virtual const char* kind() const = 0;
    // Returns whether the application is part of the daemon. Such an application accepts every
    // write, uses no stamps, and cannot be crashed by a query.
    virtual bool is_built_in() const { return false; }
    // See Application::inspect_write(). A write to an attached application has only `work`.
    virtual Result<WriteTraits> inspect_write(std::string_view request) const = 0;
    // See Application::is_point_query(). No query of an attached application qualifies, because a
    // query that a hung application has received must not be repeated on the master.
    virtual bool is_point_query(std::string_view) const { return false; }

    // These methods concern client leases, which only the built-in application has. See the methods
    // of Application that have the same names.
    virtual bool is_renewal(std::string_view) const { return false; }
    virtual bool is_lease_end(std::string_view) const { return false; }
    virtual bool is_secrets_query(std::string_view) const { return false; }
    virtual std::string encode_lease_end(const std::vector<Lease>&, int64_t) const { return {}; }
    virtual std::optional<std::string> redact_secrets(std::string_view,
                                                      const Application::SecretHasher&) const {
        return {};
    }
    virtual std::optional<LeaseUsage> lease_usage() const { return {}; }
    // Returns the format of the built-in application's store, or 0.
    virtual uint32_t format() const { return 0; }
    // Returns the index that the built-in application's store has made durable, or 0.
    virtual Index durable_applied() const { return {}; }

    // Withdraws the prepare requests for index `from` and above. For each Update, the group calls
    // withdraw(), prepare() and on_decided() in this order.
    virtual void withdraw(Index from) = 0;
    // Asks the application to accept or reject the undecided entries.
    virtual void prepare(std::vector<EntryPtr> entries) = 0;
    // Notifies the host that the entries up to `upto` have been decided.
    virtual void on_decided(Index upto) = 0;

    // Notifies the host that a request is waiting for the entries up to `upto` to be applied. Other
    // entries may be delayed for batching.
    virtual void request_apply([[maybe_unused]] Index upto) {}
    // Runs a query once the application has applied index `after` and has finished its replay.
    // `user_key` is the same for all queries of one user, so that slow queries can be scheduled
    // fairly among users.
    virtual void query(Token token, Index after, const std::string& request, uint64_t user_key) = 0;
    // Adds the sender to the query that query() has just started. `is_watch` marks a query that its
    // client repeats automatically.
    virtual void describe_query([[maybe_unused]] Token token,
                                [[maybe_unused]] const pb::Caller& caller,
                                [[maybe_unused]] bool is_watch) {}
    // Returns whether an attached application has received the query and has neither answered nor
    // parked it.
    virtual bool is_running_query([[maybe_unused]] Token token) const { return false; }
    // Looks up the result of the applied write at `index`, and reports it to the listener.
    virtual void look_up_result(Token token, Index index) = 0;
    // Abandons a query or result lookup whose response is no longer needed.
    virtual void forget(Token token) = 0;

    // Starts streaming a snapshot to or from `client`, or replies with a refusal.
    virtual void save_snapshot(const Snapshots::Client& client) = 0;
    virtual void restore_snapshot(const Snapshots::Client& client,
                                  const Snapshots::Restore& restore) = 0;
    virtual Snapshots& snapshots() = 0;
    // Returns whether the application needs a snapshot from another node, for example because the
    // next entry that it needs has been compacted.
    virtual bool needs_snapshot() const = 0;
    // Returns the reason why the application's state must not be served, or an empty string.
    virtual std::string explain_invalid_state() const { return {}; }

    // Sends the application as much work as its window allows, and reports its responses. Called at
    // the end of a batch.
    virtual void flush() = 0;
    // Checks whether the application still responds. Called every kTickUs.
    virtual void tick(int64_t now_us) = 0;
    static constexpr int64_t kTickUs = 100'000;
    // Asks the application for a checkpoint if the ledger needs one. `is_ledger_held` means that
    // another node needs older entries than the application does. Called every kTickUs.
    virtual void maybe_request_checkpoint([[maybe_unused]] bool is_ledger_held,
                                          [[maybe_unused]] int64_t now_us) {}

    virtual HostStatus status() const = 0;
};

}  // namespace assent
