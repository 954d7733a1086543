// The result of one cpg_join(): a subscriber that joins again whenever its membership has ended
// involuntarily. A background thread performs its I/O, because libcpg sends a message even if the
// program does not dispatch.
//
// All methods are thread-safe, and throw CpgError.
#pragma once

#include <condition_variable>
#include <list>
#include <optional>
#include <string>
#include <thread>

#include "client/cpg/cpg_error.h"
#include "client/cpg/event_translator.h"

namespace assent::cpg {

// The settings of a handle, from the environment and from assent_cpg_redelivery_enable().
struct Settings {
    // The daemon's socket, or empty for the default.
    std::string address;
    // The name under which the group keeps the position, or empty.
    std::string subscriber;
};

// The arguments of assent_cpg_mcast_acked() other than the message.
struct AckedCall {
    const assent_acks_t* acks = nullptr;
    uint32_t timeout_ms = 0;
    assent_cpg_acked_fn_t done = nullptr;
    void* user = nullptr;
};

// Returns the name of the group of assent that corresponds to `name`.
std::string to_group_name(const cpg_name& name);

// Waits a few seconds until no message of this process is pending, and returns whether that is the
// case. It takes no lock, so that a program may call exit() from a signal handler.
bool wait_for_unsent_messages();
// Must be called in the child after fork().
void forget_unsent_messages();

class Participation {
  public:
    // The state that a handle keeps when it leaves a group and joins it again.
    struct Carryover {
        ReceivedNumbers received;
        bool has_unreported_loss = false;
    };

    // Starts to join. `queue` must outlive this object.
    Participation(const Settings& settings, const Receiver& receiver, DeliveryQueue& queue,
                  const Carryover& carryover);
    ~Participation() { stop(); }

    void wait_until_joined();
    // Returns CS_ERR_TRY_AGAIN or CS_OK. `acked` is null for cpg_mcast_joined().
    cs_error_t send(std::string_view message, const AckedCall* acked);
    void start_leaving();
    // Waits a few seconds for the pending messages, and returns false if some remain unconfirmed.
    bool drain();
    // Discards the pending messages, and ends the thread.
    Carryover stop();

    const std::string& group() const { return group_; }
    const std::string& subscriber() const { return settings_.subscriber; }
    bool is_joined();
    std::vector<cpg_address> list_members();
    uint32_t max_message_bytes();

  private:
    using Lock = std::unique_lock<std::mutex>;
    // In the stage `rejoining`, the member has been removed, or its first join is overdue. In the
    // stage `failed`, it can no longer join.
    enum class Stage : uint8_t { joining, member, rejoining, leaving, ended, failed };
    struct PendingAck {
        Participation* owner;
        AckedCall call;
    };

    cs_error_t join_group();
    // Closes the libassent handle, and discards its pending messages.
    void close_handle(Stage last_stage);
    void finish_leaving();
    void fail(const CpgError& error);
    void run(assent_handle_t handle);

    static void on_event(assent_handle_t, const assent_member_event_t* event, void* self);
    static void on_ring(assent_handle_t, const assent_ring_t* ring, void* self);
    static void on_sent(assent_handle_t, const assent_reply_t* reply, void* self);
    static void on_acked(assent_handle_t, const assent_reply_t* reply, void* pending);
    void handle_event(const assent_member_event_t& event);
    void handle_end(const assent_member_event_t& event);
    void finish_message(const assent_reply_t& reply);
    void queue_reply(const AckedCall& call, const assent_reply_t& reply);

    const Settings settings_;
    const cpg_handle_t cpg_handle_;
    const cpg_name cpg_name_;
    const std::string group_;
    DeliveryQueue& queue_;

    // Protects the fields below.
    std::mutex mutex_;
    std::condition_variable changed_;
    Stage stage_ = Stage::joining;
    EventTranslator translator_;
    // The handle serves all memberships, and is 0 once it is closed.
    assent_handle_t handle_ = 0;
    uint64_t member_id_ = 0;
    // Why the process cannot join.
    std::optional<CpgError> join_error_;
    // The number of messages that this membership has sent but not received.
    size_t undelivered_count_ = 0;
    // Whether the next send must fail, because an earlier message may be lost.
    bool has_unreported_loss_;
    uint64_t max_write_bytes_ = 0;
    // The number of messages whose replies are outstanding, including `pending_acks_`.
    size_t unsent_count_ = 0;
    std::list<PendingAck> pending_acks_;
    // Unlike in the translator, a new join resets this flag before the redelivered messages, whose
    // callbacks may send.
    bool is_cut_off_ = false;
    std::thread thread_;
};

}  // namespace assent::cpg
