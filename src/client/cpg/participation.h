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
    uint32_t member_timeout_ms = 5'000;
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

// Waits a few seconds until no message of this process is still on its way. It takes no lock, so
// that a program may call exit() from a signal handler.
void wait_for_unsent_messages();
// Must be called in the child after fork().
void forget_unsent_messages();

class Participation {
  public:
    // Starts to join. `queue` must outlive this object. See EventTranslator for `last_number`.
    Participation(const Settings& settings, const Receiver& receiver, DeliveryQueue& queue,
                  uint64_t last_number);
    ~Participation() { stop(); }

    void wait_until_joined();
    // Returns CS_ERR_TRY_AGAIN or CS_OK. `acked` is null for cpg_mcast_joined().
    cs_error_t send(std::string_view message, const AckedCall* acked);
    void start_leaving();
    // Waits a few seconds for the pending messages and a requested departure, and ends the thread.
    void stop();

    const std::string& group() const { return group_; }
    bool is_joined();
    bool can_send();
    std::vector<cpg_address> list_members();
    uint64_t last_number();
    uint32_t max_message_bytes();

  private:
    using Lock = std::unique_lock<std::mutex>;
    // In the stage `rejoining`, the program has been notified of its departure, or its first join
    // is overdue.
    enum class Stage : uint8_t { joining, member, rejoining, leaving, ended };
    struct PendingAck {
        Participation* owner;
        AckedCall call;
    };

    void open_handle();
    // Closes the libassent handle, and gives up its pending messages.
    void close_handle();
    void run();

    static void on_event(assent_handle_t, const assent_member_event_t* event, void* self);
    static void on_sent(assent_handle_t, const assent_reply_t* reply, void* self);
    static void on_acked(assent_handle_t, const assent_reply_t* reply, void* pending);
    void handle_event(const assent_member_event_t& event);
    void handle_loss(const assent_member_event_t& event);
    void abandon_membership();
    void finish_message();
    void queue_reply(const AckedCall& call, const assent_reply_t& reply);
    void queue_error(const CpgError& error);

    const Settings settings_;
    const cpg_handle_t cpg_handle_;
    const std::string group_;
    DeliveryQueue& queue_;

    // Protects the members below.
    std::mutex mutex_;
    std::condition_variable changed_;
    Stage stage_ = Stage::joining;
    EventTranslator translator_;
    // The handle of the current membership, or 0.
    assent_handle_t handle_ = 0;
    // Why the first join has failed.
    std::optional<CpgError> join_error_;
    bool has_reported_error_ = false;
    uint64_t max_write_bytes_ = 0;
    // The number of messages whose replies are outstanding, including `pending_acks_`.
    size_t unsent_count_ = 0;
    std::list<PendingAck> pending_acks_;
    bool is_queue_full_ = false;
    std::thread thread_;
};

}  // namespace assent::cpg
