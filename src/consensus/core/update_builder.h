// Collects the output of one step. The core performs no I/O, so every effect is described in the
// Update that Replica::step() returns, and the caller carries it out.
#pragma once

#include <set>
#include <string>
#include <utility>

#include "consensus/core/log_line.h"
#include "consensus/core/reason.h"
#include "consensus/core/types.h"
#include "consensus/core/update.h"

namespace assent::core {

class UpdateBuilder {
  public:
    // Starts an empty update.
    void begin() { update_ = Update(); }
    // Returns the finished update. `deadline_us` is the time at which the next tick is due.
    Update finish(int64_t deadline_us);

    // Adds a line to the daemon's log. See LogText for the arguments.
    template <typename... Args> void log(fmt::format_string<const Args&...> format, Args... args) {
        update_.log_lines.push_back({LogText(format, std::move(args)...)});
    }
    // Like log(), but at debug level.
    template <typename... Args>
    void log_debug(fmt::format_string<const Args&...> format, Args... args) {
        update_.log_lines.push_back({LogText(format, std::move(args)...), /*is_debug=*/true});
    }
    // Logs `text`, followed by the description of `reason`.
    void log_with_reason(LogText text, const Reason& reason) {
        update_.log_lines.push_back({std::move(text), /*is_debug=*/false, reason});
    }
    // Tells the caller to log `message` and exit without carrying out the rest of the update.
    void request_exit(ExitKind kind, const LogText& message);
    // Reports that this node is no longer master.
    void report_step_down() { update_.has_stepped_down = true; }

    // Responds to the client request identified by `token`. `message` is the application's reason
    // for a rejection, if any.
    void reply(Token token, ResponseKind kind, Index index = Index(), Epoch epoch = Epoch(),
               std::string message = {});
    // Responds to the client request identified by `token` with an explanation, which may be empty.
    void reply_with_reason(Token token, ResponseKind kind, Reason reason, Index index = Index());

    // Sets the batch of changes that the ledger thread must write.
    void set_persist(Persist&& persist) { update_.persist = std::move(persist); }
    // Adds a message that may be sent immediately.
    void add_message(OutgoingMessage&& message) { update_.messages.push_back(std::move(message)); }
    // Requests that entries be read from the ledger for another node.
    void add_ledger_read(const ReadEntriesRequest& read) { update_.ledger_reads.push_back(read); }
    // Requests a measurement of the packet loss on the paths to the arbiters.
    void request_loss_measurement() { update_.measures_loss = true; }

    // Requests that the application accept or reject `entry`.
    void add_prepare(const EntryPtr& entry) { update_.prepare.push_back(entry); }
    // Tells the application to discard the entries that it prepared from index `from` onwards, and
    // removes this step's prepare requests for them.
    void withdraw_prepares_from(Index from);
    // Like withdraw_prepares_from(), but replaces all of this step's prepare requests and
    // withdrawals. `first_undelivered` is the first entry that the application may have prepared.
    void withdraw_all_prepares(Index first_undelivered);
    // Makes room for the delivery of `entries` entries, for which at most `waiters` clients wait.
    void reserve_deliveries(size_t entries, size_t waiters) {
        if (!update_.decided_entries.empty()) return;
        update_.decided_entries.reserve(entries);
        update_.responses.reserve(std::min(entries, waiters));
    }
    // Delivers a decided entry to the application.
    void add_decided_entry(DecidedEntry&& decided) {
        update_.decided_entries.push_back(std::move(decided));
    }
    // Reports that the outcomes from index `from` onwards may differ from those that the
    // application received before this process started.
    void report_outcomes_invalidated_from(Index from);

    // Sets the addresses of the arbiters to which the caller must keep connections.
    void set_arbiter_addresses(const std::set<std::string>& addresses);
    // Queues a request to be sent to an arbiter.
    void add_arbiter_request(OutgoingArbiterRequest&& request);

  private:
    // The output of the current step so far.
    Update update_;
};

}  // namespace assent::core
