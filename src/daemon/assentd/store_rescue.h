// Saves the state of an attached application in the quarantine directory, before a snapshot from
// another node replaces that state (rule R16 in doc/internals/protocol.md).
//
// The first session of the application after a quarantine belongs to this class instead of the
// group. The application receives the writes of the quarantined ledger that it has not applied, and
// then saves a snapshot. Its state counts as invalid throughout, so no client can read it.
#pragma once

#include <condition_variable>
#include <deque>
#include <mutex>
#include <optional>
#include <string>

#include "consensus/ledger/offline_ledger.h"
#include "daemon/assentd/reader_thread.h"
#include "daemon/group/attached/attached_driver.h"

namespace assent {

// All public functions must be called on the loop's thread. The work itself runs on another thread,
// because it waits for the disk.
class StoreRescue {
  public:
    // `state_dir` is the directory of the group, in which a quarantine has scheduled the rescue.
    StoreRescue(std::string group, std::string state_dir, ledger::Env& env, ports::Clients& clients,
                ReaderThread::PostFn post);
    // Aborts a rescue that is in progress. The next process repeats it.
    ~StoreRescue();

    // Returns false if the group should handle the Attach request. Otherwise fills in `reply`, and
    // the caller must call activate() once it has queued a reply with the code DONE.
    bool attach(const AttachingProcess& process, const pb::Attach& attach, pb::AttachReply& reply);
    bool owns(uint64_t session) const { return session == session_; }
    // These functions require that owns() is true for the session.
    void activate();
    void handle_message(const pb::FromApplication& message);
    void handle_session_closed();

  private:
    // The responses of the application that the thread has not consumed yet.
    struct Inbox {
        // The reason why the rescue must stop, or empty.
        std::string error;
        // Counts the messages, so that the thread can detect a hung application.
        uint64_t message_count = 0;
        Index applied;
        // The response to the only pending Prepare.
        std::optional<bool> is_accepted;
        std::deque<pb::SnapshotChunk> chunks;
        size_t chunk_bytes = 0;
        std::optional<pb::SnapshotEnd> end;
    };

    void abort(const std::string& reason);
    // Ends the session. `error` is empty if the store may now be replaced.
    void finish(const std::string& error);

    // These functions run on the thread, and throw Failure.
    void rescue();
    void replay(const ledger::OfflineLedger& ledger);
    bool prepare(const Entry& entry);
    // `replayed` is the ledger whose writes the application has applied, or null.
    void save(const std::string& path, const ledger::OfflineLedger* replayed);
    void send(pb::ToApplication&& message);
    // Waits until `is_ready` returns true, which it calls while the inbox is locked.
    void await(const std::function<bool(Inbox&)>& is_ready);

    const std::string group_;
    const std::string state_dir_;
    ledger::Env& env_;
    ports::Clients& clients_;
    const ReaderThread::PostFn post_;
    Lifetime lifetime_;

    bool is_finished_ = false;
    // The session and its request. They do not change while the thread works.
    std::optional<uint64_t> session_;
    pb::Attach attach_;
    bool is_thread_working_ = false;
    // The reason why the last attempt failed, and the earliest time of the next attempt.
    std::string last_error_;
    int64_t next_attempt_us_ = 0;

    std::mutex mutex_;
    std::condition_variable inbox_changed_;
    // Guarded by mutex_.
    Inbox inbox_;
    // This field is last, because its destructor waits for the thread.
    ReaderThread thread_;
};

}  // namespace assent
