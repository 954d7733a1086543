// Serves the requests of assent-arbiterctl on a Unix socket: manage tokens, remove a cluster, and
// report the status (proto/arbiterd.proto).
#pragma once

#include <map>
#include <memory>
#include <string>

#include "arbiter/arbiterd/server.h"

namespace assent::arbiter {

// Replies to a request only after its change is durable. Use it only on the loop's thread.
class ControlServer {
  public:
    // A public socket is open to all local users, and answers every request with the sites.
    enum class Access { administrators, everyone };

    // Throws Failure if it cannot listen on `socket`.
    ControlServer(Loop& loop, RecordStore& store, Server& server, const std::string& socket,
                  Access access = Access::administrators);
    ~ControlServer();
    ControlServer(const ControlServer&) = delete;
    ControlServer& operator=(const ControlServer&) = delete;

  private:
    using Id = uint64_t;
    struct Session {
        std::shared_ptr<net::Stream> stream;
        Loop::TimerId timeout_timer = 0;
        // Each session may send only one request.
        bool has_request = false;
        // The serialized reply. It is held here until it is queued on the stream.
        std::shared_ptr<const std::string> reply;
        // The batch that must be durable before the reply is sent.
        uint64_t batch = 0;
    };

    void accept(Fd socket);
    void handle_frame(Id id, std::string_view frame);
    pb::ArbiterControlReply execute_request(const pb::ArbiterControl& request);
    pb::ArbiterControlReply add_token(const pb::ArbiterToken& token);
    pb::ArbiterControlReply remove_cluster(const std::string& identity, bool is_forced);
    void fill_status(const ClusterRecord& cluster, pb::ArbiterClusterStatus* to) const;
    void fill_status(pb::ArbiterStatus* to) const;
    void fill_sites(pb::ArbiterStatus* to) const;
    void refresh_public_reply();
    void close_session(Id id);
    void send_durable_replies();

    Loop& loop_;
    RecordStore& store_;
    Server& server_;
    const Access access_;
    const int64_t started_ms_, started_us_;
    // The cached reply of a public socket, and the time at which it expires.
    std::shared_ptr<const std::string> public_reply_;
    int64_t public_reply_expiry_us_ = 0;
    Id last_session_id_ = 0;
    std::map<Id, Session> sessions_;
    std::unique_ptr<net::Listener> listener_;
    Loop::HookId hook_ = 0;
};

}  // namespace assent::arbiter
