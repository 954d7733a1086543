// Simulated processes that join the group, subscribe, write as members, leave and crash. The checks
// are those of rule R28: all of them see one order, a successor misses nothing that was not
// acknowledged, every repetition is marked, and no write follows the departure of its sender. A
// member that follows the ring leaves only for a true reason, and loses no write while it stays.
#pragma once

#include <map>
#include <vector>

#include "sessions.h"

namespace assent::sim {

class Subscribers {
  public:
    Subscribers(World& world, Sessions& sessions, uint32_t count);

    void start();
    // Ends the writes, the departures and the crashes.
    void stop() { is_stopped_ = true; }
    // Returns what keeps the members from being exactly the subscribers on the `online` nodes, or
    // these from having received every event. Returns an empty string if nothing does.
    std::string describe_pending(const std::vector<NodeId>& online);

  private:
    struct Process {
        pb::JoinRequest join;
        // The last event that this process has received.
        Index received;
        int64_t start_us = 0;
        bool wants_to_leave = false;
        // The ordered writes of a member that follows the ring: their client ID, their number, and
        // the sequence numbers that have no final reply.
        pb::ClientIdentity client;
        uint64_t accepted_count = 0;
        std::set<uint64_t> unanswered;
        // The sequence numbers of the session's open requests, by request ID.
        std::map<uint64_t, uint64_t> in_flight;
    };
    // One name on one node, under which a succession of processes runs.
    struct Subscriber {
        NodeId node;
        bool keeps_position = false;
        bool follows_ring = false;
        Process process{};
        uint64_t session = 0;
        uint64_t request = 0;
        // The incarnation of the daemon that serves the session.
        uint64_t incarnation = 0;
        // The last event that any of the processes has received, and the last that one has
        // acknowledged.
        Index ever_received{};
        Index ever_acknowledged{};
    };

    void restart_later(size_t index);
    void connect_later(size_t index);
    void connect(size_t index);
    void act_later(size_t index);
    void send_update(Subscriber& subscriber, const pb::MemberUpdate& update);
    void send_ordered_writes(Subscriber& subscriber);
    void handle_reply(size_t index, const pb::Reply& reply);
    void handle_events(size_t index, const pb::MemberEvents& frame);

    bool are_checks_valid() const;
    bool is_event(Index index) const;
    // Returns the first entry in (`after`, `before`) that a subscriber must receive, or 0.
    Index find_event_between(Index after, Index before) const;
    std::string find_mismatch(const Subscriber& subscriber,
                              const pb::MemberEvents::Event& event) const;
    bool is_mark_permitted(const pb::GroupMember& member, Index index) const;
    bool is_gap_permitted(const Subscriber& subscriber, Index first) const;
    Index find_last_index_without_space() const;
    void record_drops(const Entry& entry);
    void check_ledger();
    void check_change(const Entry& entry);
    void check_departure(const pb::GroupMember& member);
    void check_sender(const Entry& entry);

    World& world_;
    Sessions& sessions_;
    Random random_;
    std::vector<Subscriber> subscribers_;
    uint64_t last_request_ = 0;
    bool is_stopped_ = false;
    // The decided entries up to this index have been checked, and have produced `table_`.
    Index checked_index_;
    pb::MemberTable table_;
    // The number of writes in those entries for each member that follows the ring, by ID.
    std::map<uint64_t, uint64_t> write_counts_;
    // Among those entries, the last departure of each name, and the last report of lost writes.
    std::map<std::string, Index> departures_;
    Index last_loss_;
    // By name, the index up to which the last of those tables has dropped the backlog.
    std::map<std::string, Index> dropped_upto_;
};

}  // namespace assent::sim
