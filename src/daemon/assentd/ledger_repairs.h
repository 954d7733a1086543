// Scrubs the ledgers of open groups, repairs damaged ledgers with the help of the peers, and
// responds to the peers' requests for entries (rule R25). All methods run on the loop's thread.
#pragma once

#include <map>
#include <set>

#include "common/base/loop.h"
#include "consensus/ledger/ledger.h"
#include "consensus/repair/damaged_ledger.h"
#include "consensus/repair/scrubber.h"
#include "daemon/assentd/reader_thread.h"
#include "proto/peer.pb.h"

namespace assent {

class LedgerRepairs {
  public:
    struct Hooks {
        // Queues a job on the thread that opens and closes the groups' files.
        std::function<void(ReaderThread::Job)> run;
        std::function<std::vector<NodeId>()> list_peers;
        std::function<void(NodeId, const pb::Forwarded&)> send;
        // Returns repair::Response::holders for a request from `requester`.
        std::function<std::vector<NodeId>(const std::string& group, NodeId requester)> list_holders;
    };
    using Responses = std::vector<repair::Response>;

    LedgerRepairs(Loop& loop, ledger::Env& env, Hooks hooks)
        : loop_(loop), env_(env), hooks_(std::move(hooks)) {}

    // Scrubs and serves the ledger of `group` until remove() is called.
    void add_open(const std::string& group, std::shared_ptr<ledger::Ledger> ledger);
    // Serves a ledger that cannot be opened, and sends one request for its missing entries. Calls
    // `done` when all connected peers have responded, or after a timeout.
    void add_damaged(const std::string& group, std::shared_ptr<repair::DamagedLedger> ledger,
                     std::function<void(Responses)> done);
    void remove(const std::string& group) { ledgers_.erase(group); }

    void on_message(NodeId from, const std::string& group, const pb::LedgerRepair& message);
    // Returns a sentence for each open ledger that has unrepaired damage.
    std::vector<std::string> describe_problems() const;

  private:
    // A request to all connected peers.
    struct Round {
        uint64_t id = 0;
        std::set<NodeId> pending;
        Responses responses;
        std::function<void(Responses)> done;
    };
    struct Served {
        // Distinguishes this ledger from earlier ones of the same group.
        uint64_t id = 0;
        // Either `open` and `scrubber` or `damaged` is set. Only jobs use these objects.
        std::shared_ptr<ledger::Ledger> open{};
        std::shared_ptr<repair::Scrubber> scrubber{};
        std::shared_ptr<repair::DamagedLedger> damaged{};
        // The damage that the scrubber has found, or empty.
        std::string damage{};
        int64_t steps_in_pass = 0;
        std::optional<Round> round{};
        // The peers whose requests are being processed. Each peer may have one.
        std::set<NodeId> requesters{};
    };

    Served* find(const std::string& group, uint64_t id);
    void scrub_later(const std::string& group, uint64_t id, int64_t delay_us);
    void scrub(const std::string& group, uint64_t id);
    void handle_step(const std::string& group, Served& served, bool ends_pass,
                     const std::string& damage, const repair::Request& request);
    void start_round(const std::string& group, Served& served, const repair::Request& request,
                     std::function<void(Responses)> done);
    void finish_round(const std::string& group, uint64_t round_id);
    void handle_request(NodeId from, const std::string& group, const pb::LedgerRepair& message);
    void send(NodeId to, const std::string& group, const pb::LedgerRepair& message);

    Loop& loop_;
    ledger::Env& env_;
    const Hooks hooks_;
    std::map<std::string, Served> ledgers_;
    uint64_t last_id_ = 0;
};

}  // namespace assent
