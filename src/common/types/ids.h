// The identifiers that all parts share. Each kind of number has its own type, so that an epoch
// cannot be passed where an index is expected.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>

namespace assent {

// A strongly typed integer. It converts to false if it is 0, which usually means "none".
template <typename Tag, typename Rep> struct Number {
    Rep value = 0;
    constexpr Number() = default;
    explicit constexpr Number(Rep v) : value(v) {}
    auto operator<=>(const Number&) const = default;
    explicit operator bool() const { return value != 0; }
};

// An election period (a term in Raft). Each epoch has at most one master. Epoch 0 contains only the
// first CONFIG entry.
using Epoch = Number<struct EpochTag, uint64_t>;
// The number of a ledger entry. The first entry has index 1, and 0 means "none".
using Index = Number<struct IndexTag, uint64_t>;
// A corosync node ID; 0 means "none".
using NodeId = Number<struct NodeIdTag, uint32_t>;
// A random ID that is generated when a ledger is formatted. It distinguishes a wiped disk from the
// disk that was recorded as a voter.
using LedgerId = Number<struct LedgerIdTag, uint64_t>;
// Identifies one run of the process. It increases with each start on the same ledger, and its lower
// 32 bits are random.
using Incarnation = Number<struct IncarnationTag, uint64_t>;
// The sequence number of a Persist request. The core assigns these numbers, starting at 1.
using PersistSeq = Number<struct PersistSeqTag, uint64_t>;
// A random ID that is generated when an arbiter's state directory is formatted, so a wiped arbiter
// counts as a different arbiter. 0 means unknown.
using ArbiterId = Number<struct ArbiterIdTag, uint64_t>;
// Matches a Response to its request. The caller chooses the value, and the core never interprets
// it.
using Token = Number<struct TokenTag, uint64_t>;

inline Index next(Index i) { return Index(i.value + 1); }
inline Index prior(Index i) { return Index(i.value - 1); }
inline Epoch next(Epoch e) { return Epoch(e.value + 1); }

// 128 random bits that are generated with the first CONFIG entry. All zero means that the node does
// not belong to a cluster yet.
struct ClusterId {
    uint64_t high = 0;
    uint64_t low = 0;
    auto operator<=>(const ClusterId&) const = default;
    explicit operator bool() const { return high != 0 || low != 0; }
};

// Identifies a corosync membership. Unlike an epoch, a ring ID can be reused after a power loss.
struct RingId {
    NodeId representative;
    uint64_t sequence = 0;
    auto operator<=>(const RingId&) const = default;
};

}  // namespace assent

template <typename Tag, typename Rep> struct std::hash<assent::Number<Tag, Rep>> {
    size_t operator()(const assent::Number<Tag, Rep>& n) const { return std::hash<Rep>()(n.value); }
};
