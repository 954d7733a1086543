// The replica's side of watches. A watch is a series of reads, each of which names the result that
// its client already has. The replica parks the read, repeats the query after writes that may
// affect it, and answers when the result differs. No result is queued, so a slow client costs
// nothing.
//
// The caller must hold the lock of the state machine during every call.
#pragma once

#include <deque>
#include <map>
#include <set>

#include "libassent/reactor.h"
#include "machine/state_machine.h"

namespace assent::machine {

class ParkedWatches {
  public:
    // `machine` must outlive this object.
    ParkedWatches(assent_handle_t handle, StateMachine& machine)
        : handle_(handle), machine_(machine) {}

    // Answers or parks the read `token`, whose `query` has one call.
    void start(uint64_t token, const pb::MachineQuery& query, Sender sender);
    // Answers the read of a watch that its client has removed, if that read is parked.
    void cancel(uint64_t client, uint64_t id);
    // Schedules the watches that the machine's last write may have affected.
    void observe_write();
    // Schedules all watches, because the state was replaced or migrated.
    void schedule_all();
    // Sets the number that identifies the group's history to the clients.
    void set_history(uint64_t history);
    // Forgets all reads, because the session with the daemon has ended.
    void clear();
    // Repeats scheduled queries and answers expired reads. Returns when it must be called again.
    lib::Time tick(lib::Time now);

  private:
    struct Watch {
        pb::MachineCall call;
        uint64_t client = 0;
        uint64_t id = 0;
        Sender sender;
        uint64_t known_hash = 0;
        lib::Time expiry;
        size_t bytes = 0;
        // The topics of the last run. Without any, the watch is in `general_`.
        Topics topics{};
        bool is_scheduled = false;
    };

    // Runs the query. Returns true if the result has changed, in which case the read is answered.
    bool run_query(uint64_t token, Watch& watch);
    void send_reply(uint64_t token, const pb::MachineReply& reply) const;
    void answer_unchanged(std::map<uint64_t, Watch>::iterator watch);
    void schedule(uint64_t token);
    void subscribe(uint64_t token, const Watch& watch);
    void unsubscribe(uint64_t token, const Watch& watch);
    void remove(std::map<uint64_t, Watch>::iterator watch);
    void run_scheduled(lib::Time now);

    const assent_handle_t handle_;
    StateMachine& machine_;
    uint64_t history_ = 0;

    // By token. Tokens grow, so the first watch expires first.
    std::map<uint64_t, Watch> watches_;
    // The tokens by client and ID.
    std::map<std::pair<uint64_t, uint64_t>, uint64_t> tokens_;
    size_t total_bytes_ = 0;
    // Pairs of a topic and a token.
    std::set<std::pair<uint64_t, uint64_t>> subscriptions_;
    // The watches without topics, and whether a write has been applied since they were scheduled.
    std::set<uint64_t> general_;
    bool is_general_outdated_ = false;
    std::deque<uint64_t> scheduled_;
    // No scheduled query runs before this time.
    lib::Time pause_end_;
};

}  // namespace assent::machine
