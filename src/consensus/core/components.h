// The components of the protocol core, one directory per topic. The rules that their
// comments cite are stated in doc/internals/protocol.md. "Raft paper" refers to the extended
// version of Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", and
// "Ongaro's thesis" to "Consensus: Bridging Theory and Practice".
//
// Each component owns its state privately. Other components read that state through const accessors
// and change it only through named methods. A component's header lists the components on which it
// depends, with const references for those that it only reads. Replica (core/replica.cc) owns all
// components and dispatches events to them. Nothing in the core is thread-safe.
#pragma once

namespace assent {
struct Options;
}

namespace assent::core {

class ArbiterClient;
class AvailabilityMonitor;
class Bootstrap;
class Canceller;
class ClusterView;
class Compaction;
class Context;
class Departure;
class Durability;
class Election;
class FetchServer;
class Follower;
class Handover;
class HardState;
class Heartbeats;
class InSyncTracker;
class LedgerTrust;
class LocalApplication;
class Log;
class MasterState;
class Mastership;
class Outbox;
class OutcomeTracker;
class PeerTable;
class ProgressTracker;
class Proposer;
class ReadQueue;
class Reconfiguration;
class StaleFlags;
class StatusSender;
class Storage;
class Suitability;
class UpdateBuilder;
class VoterHealth;
struct Verdict;

// References to all components of one replica. A constructor copies the references that it needs.
// It may read the options, but must not call other components, which may not be constructed yet.
struct Components {
    const Options& options;
    Context& context;       // the clocks and the random numbers
    UpdateBuilder& update;  // the output of the current step
    Outbox& outbox;         // messages that wait for a sync

    // storage/: rules R1, R4 and R11
    Log& log;                // the in-memory index of the ledger
    Durability& durability;  // which changes have been synced
    HardState& hard_state;   // the ballot, the vote and the identity
    Storage& storage;        // appends, truncations and disk writes
    Compaction& compaction;  // compaction points

    // replication/: rules R3 to R7 and R10
    Proposer& proposer;             // the master's queue of writes
    Follower& follower;             // appending, fetching and acknowledging
    ProgressTracker& progress;      // counting acknowledgements
    Canceller& canceller;           // cancelling rejected writes
    OutcomeTracker& outcomes;       // the confirm index and delivery
    LocalApplication& application;  // acceptances and rejections
    FetchServer& fetch_server;      // serving missed entries

    // election/: rules R1 and R2
    MasterState& master_state;  // which node is master
    Election& election;         // campaigns and votes
    Mastership& mastership;     // starting and ending a term
    Handover& handover;         // transferring mastership
    Departure& departure;       // an orderly stop
    Suitability& suitability;   // rating nodes as masters

    // reads/: rule R8
    Heartbeats& heartbeats;  // the master's heartbeats
    ReadQueue& reads;        // linearizable reads

    // membership/: rule R9
    ClusterView& view;                 // corosync's view and the connections
    PeerTable& peers;                  // what other nodes have reported
    Bootstrap& bootstrap;              // creating and recovering a cluster
    Reconfiguration& reconfiguration;  // changing the voters

    // arbiters/: rules R12 to R14
    ArbiterClient& arbiters;  // requests to the arbiters
    InSyncTracker& in_sync;   // the in-sync set

    // trust/: rules R15, R16, R23 and R24
    LedgerTrust& trust;  // rollbacks, diverged histories and lost entries

    // status/: health and availability
    StaleFlags& stale;                  // whether the following are out of date
    StatusSender& status_sender;        // STATUS messages
    VoterHealth& voter_health;          // the problems of each voter
    AvailabilityMonitor& availability;  // whether requests would succeed
};

}  // namespace assent::core
