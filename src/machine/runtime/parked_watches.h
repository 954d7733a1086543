// The replica's side of watches. A watch is a series of reads, each of which names the result that
// its client already has. The replica parks the read, repeats the query after writes that may
// affect it, and answers when the result differs. No result is queued, so a slow client costs
// nothing. Watches with the same call share one run of the query, unless it reads their callers.
// After a run, only the watches of the same method and of a similar cost pause.
//
// The caller must hold the lock of the state machine during every call.
#pragma once

#include <array>
#include <map>
#include <set>
#include <unordered_map>

#include "client/libassent/reactor.h"
#include "machine/runtime/state_machine.h"

namespace assent::machine {

class ParkedWatches {
  public:
    // `machine` must outlive this object.
    ParkedWatches(assent_handle_t handle, StateMachine& machine)
        : handle_(handle), machine_(machine) {}

    // Parks and schedules the read `token`, whose `query` has one call.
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
    // The duration of a call's last run. Lanes that are due run in this order.
    enum class Cost { low, unknown, high };
    // The watches that share their pauses.
    struct Lane {
        // The tokens of the scheduled watches, in the order of their turns.
        std::map<uint64_t, uint64_t> scheduled;
        // The end of the pause after the last slice without writes, and with continuous writes.
        lib::Time idle_pause_end;
        lib::Time busy_pause_end;
    };
    struct Watch {
        pb::MachineCall call;
        uint64_t client = 0;
        uint64_t id = 0;
        Sender sender;
        uint64_t known_hash = 0;
        lib::Time arrival;
        size_t bytes = 0;
        // The encoded call, principal and client. Watches can share a result if their identities
        // have the same prefix, whose length depends on the result's assent_caller_scope_t.
        std::string identity{};
        std::array<size_t, 3> prefix_lengths{};
        // The topics of the last run. Without any, the watch is in `general_`.
        Topics topics{};
        // The key in `costs_`.
        uint64_t call_hash = 0;
        // The lane in which the watch is scheduled, or null, and its key in that lane.
        Lane* lane = nullptr;
        uint64_t turn = 0;
        bool has_run = false;

        lib::Time expiry() const;
    };
    // One run of a query.
    struct Evaluation {
        uint64_t hash = 0;
        std::string encoded_reply;
        Topics topics;
    };
    // By the prefix of the identities for which they are valid.
    using Evaluations = std::map<std::string, Evaluation, std::less<>>;

    // Runs the query, unless its result for the current state is known.
    const Evaluations::value_type& evaluate(uint64_t token, const Watch& watch);
    void forget_evaluations();
    // Serves the first scheduled watch and those that share its result. Returns the number of
    // reads that were answered.
    size_t serve_next(const Lane& lane);
    // Answers the read and returns true if the result has changed, or else subscribes the watch.
    bool serve(uint64_t token, const Evaluation& evaluation);
    void send_reply(uint64_t token, std::string_view bytes) const;
    void answer_unchanged(std::map<uint64_t, Watch>::iterator watch);
    void schedule(uint64_t token);
    void unschedule(uint64_t token, Watch& watch);
    void subscribe(uint64_t token, const Watch& watch);
    void unsubscribe(uint64_t token, const Watch& watch);
    void remove(std::map<uint64_t, Watch>::iterator watch);
    lib::Time next_slice(const Lane& lane) const;
    void run_slice(Lane& lane, lib::Time now);

    const assent_handle_t handle_;
    StateMachine& machine_;
    uint64_t history_ = 0;

    // By token.
    std::map<uint64_t, Watch> watches_;
    // Pairs of an expiry and a token.
    std::set<std::pair<lib::Time, uint64_t>> expiries_;
    // The tokens by client and ID.
    std::map<std::pair<uint64_t, uint64_t>, uint64_t> tokens_;
    size_t total_bytes_ = 0;
    // Pairs of a topic and a token.
    std::set<std::pair<uint64_t, uint64_t>> subscriptions_;
    // The watches without topics.
    std::set<uint64_t> general_;
    // By cost and hash of the method. A lane exists while it has scheduled watches or pauses.
    std::map<std::pair<Cost, uint64_t>, Lane> lanes_;
    std::unordered_map<uint64_t, Cost> costs_;
    // The tokens of the scheduled watches, in the order of their identities.
    std::set<std::pair<std::string_view, uint64_t>> scheduled_by_identity_;
    uint64_t last_turn_ = 0;

    Evaluations evaluations_;
    size_t evaluation_bytes_ = 0;
    lib::Time evaluations_expiry_;

    // Writes count as continuous until this time.
    lib::Time busy_until_;
};

}  // namespace assent::machine
