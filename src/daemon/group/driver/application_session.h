// The daemon's side of the application protocol (doc/reference/application-protocol.md), reduced to
// what all applications share: ordered delivery of decided entries, and snapshots.
// For an attached application the calls become messages on a socket. The built-in application
// receives them directly, without serialization.
#pragma once

#include "consensus/core/types.h"
#include "proto/client.pb.h"

namespace assent {

class ApplicationSession {
  public:
    virtual ~ApplicationSession() = default;

    // Returns whether the session's flow-control window has room for another decided entry.
    virtual bool can_deliver() const = 0;
    // Returns whether the application receives confirmed entries of this kind.
    virtual bool is_interested_in(EntryKind kind) const { return kind == EntryKind::write; }
    // Delivers a decided entry. Entries must be delivered in index order and exactly once. An entry
    // of any other kind only advances delivered_index().
    virtual void deliver(const DecidedEntry& decided, int64_t now_us) = 0;
    virtual void send(pb::ToApplication&& message) = 0;

    // Returns the index of the last delivered entry.
    virtual Index delivered_index() const = 0;
    // Returns the highest index up to which every entry has been applied or skipped.
    virtual Index applied() const = 0;
    // Returns the applied index that the application's store would still have after a power loss.
    virtual Index durable() const = 0;

    // Returns whether the application can save and load snapshots.
    virtual bool supports_snapshots() const = 0;
    // Called before the application is asked to save a snapshot, so that the session can track the
    // writes that last_equivalent_index() needs.
    virtual void begin_save() = 0;
    // Returns the highest index at which the state is known to be the same as at `saved_index`,
    // which means that there is no confirmed write between the two indexes.
    virtual Index last_equivalent_index(Index saved_index) const = 0;
    // Resets the session after the application has loaded a snapshot that ends at `index`.
    virtual void restart(Index index) = 0;
};

}  // namespace assent
