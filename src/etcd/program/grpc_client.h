// A blocking client for gRPC calls, which the subcommands use.
#pragma once

#include <google/protobuf/message_lite.h>

#include <functional>
#include <memory>
#include <string>

#include "etcd/store/status.h"

namespace assent::etcd {

struct ConnectionOptions {
    // "http://HOST:PORT" or "https://HOST:PORT". The defaults are HTTP and the port 2379.
    std::string url;
    // The paths of PEM files. Without `ca`, the system's authorities are trusted.
    std::string ca;
    std::string certificate;
    std::string key;
    // If `user` is not empty, the client authenticates with the password.
    std::string user;
    std::string password;
};

// Connecting may take 10 seconds, and each call 60 seconds. The client throws Failure if a deadline
// passes or the connection fails. It is not thread-safe.
class GrpcClient {
  public:
    // `on_wait` is called at least once per second while the client waits for the server.
    GrpcClient(const ConnectionOptions& options, std::function<void()> on_wait);
    ~GrpcClient();

    // Calls the method at `path`, such as "/etcdserverpb.KV/Range". It renews an expired token.
    Status try_call(const std::string& path, const google::protobuf::MessageLite& request,
                    google::protobuf::MessageLite& response);
    // Like try_call(), but throws Failure unless the status is ok.
    template <typename Response>
    Response call(const std::string& path, const google::protobuf::MessageLite& request) {
        Response response;
        require_ok(path, try_call(path, request, response));
        return response;
    }
    // Calls a method that streams its responses, and runs `on_response` after storing each one
    // in `response`. Every response renews the deadline. Throws Failure unless the status is ok.
    void read_stream(const std::string& path, const google::protobuf::MessageLite& request,
                     google::protobuf::MessageLite& response,
                     const std::function<void()>& on_response);
    void require_ok(const std::string& path, const Status& status) const;

    const std::string& url() const { return options_.url; }

  private:
    class Session;

    void authenticate();

    const ConnectionOptions options_;
    const std::unique_ptr<Session> session_;
    std::string token_;
};

}  // namespace assent::etcd
