// One HTTP request and its response, independent of the version of HTTP. An exchange is a gRPC
// call, a call of the JSON gateway or a request for a page.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "etcd/http/connection.h"
#include "etcd/http/json.h"
#include "etcd/http/routes.h"

namespace assent::etcd {

struct RequestHead {
    // Notes a header if it is relevant. `name` must be in lowercase.
    void add_header(std::string_view name, std::string_view value);

    std::string path;
    std::string authority;
    std::string token;
    bool is_post = false;
    // The method is HEAD.
    bool omits_body = false;
    bool is_grpc = false;
    // Compressed messages use gzip.
    bool uses_gzip = false;
    bool has_origin = false;
    bool requires_leader = false;
};

// The protocol-specific writer of one response. Its methods only queue output and never call back
// into the exchange. A response is either sent in one piece or streamed in parts.
class Responder {
  public:
    virtual void send_whole(const Page& page) = 0;
    virtual void start_stream() = 0;
    virtual void send_part(std::string_view message) = 0;
    // Only gRPC transmits `status`, and only gRPC may end a stream that has not been started.
    virtual void end_stream(const Status& status) = 0;
    virtual size_t buffered_bytes() const = 0;

  protected:
    ~Responder() = default;
};

// The protocol must hold a reference while it calls a method, and must call abort() before it
// destroys the responder.
class Exchange final : public Call, public std::enable_shared_from_this<Exchange> {
  public:
    Exchange(Connection& connection, Responder& responder, RequestHead head);

    // Consumes the next part of the request's body, which may be empty.
    void receive(std::string_view data, bool is_last);
    // Continues whatever had to wait for buffered output.
    void resume();
    // Cancels the call unless the response is complete.
    void abort();
    // Returns whether the client is taking too long to send its request.
    bool is_request_overdue() const;
    bool is_call() const { return route_ != nullptr; }
    // Returns whether this is a call that may last until its client cancels it.
    bool may_wait_forever() const;

    Method method() const override { return route_->method; }
    const Peer& peer() const override { return *peer_; }
    bool is_json() const override { return !head_.is_grpc; }
    const std::string& token() const override { return head_.token; }
    const std::string& authority() const override { return head_.authority; }
    bool requires_leader() const override { return head_.requires_leader; }
    bool is_open() const override { return connection_ && !final_status_; }
    bool is_writable() const override;
    void set_handlers(Handlers handlers) override;
    void send(std::string response) override;
    void send_range_part(std::string part, uint64_t total_bytes) override;
    void finish(const Status& status) override;

  private:
    Status select_route();
    Status check_request_size(size_t bytes);
    bool has_output_room() const;
    void wait_for_flush() const;
    void process_input();
    bool has_request_stream() const { return route_ && route_->streaming == Streaming::both; }
    // These handle the first request in `input`. They return the number of bytes consumed.
    size_t take_grpc_request(std::string_view input);
    size_t take_json_request(std::string_view input);
    void deliver_compressed(std::string_view request);
    size_t get_max_grpc_bytes() const;
    void convert_request_on_worker(std::string_view json);
    void deliver_converted(const Converted& request);
    void deliver(std::string_view request);
    void handle_end_of_requests();
    void request_page();
    void convert_response_on_worker(std::string response);
    void write_json(Converted response);
    void write_part(std::string_view message);
    void write_grpc_prefix(uint64_t message_bytes);
    void count_end(Code code);
    void complete_response();
    void cancel(const Status& status);
    void notify_cancel(const std::shared_ptr<const Handlers>& handlers);
    void detach();

    // Both are null once the response is complete or the exchange has been aborted.
    Connection* connection_;
    Responder* responder_;
    // Valid while connection_ is, and for the rest of the method that resets it.
    ServerContext& context_;
    const std::shared_ptr<const Peer> peer_;
    const RequestHead head_;
    const int64_t created_at_us_;
    // Null for a page and for a request that is refused.
    const Route* route_ = nullptr;
    Status refusal_;
    // Shared, so that a handler survives if it finishes the call.
    std::shared_ptr<const Handlers> handlers_;

    // The bytes before input_offset_ have been consumed.
    std::string input_;
    size_t input_offset_ = 0;
    size_t reserved_input_bytes_ = 0;
    JsonSplitter splitter_;
    bool has_body_ended_ = false;
    bool has_started_ = false;
    bool have_requests_ended_ = false;
    bool is_converting_request_ = false;

    bool has_started_stream_ = false;
    // It exists from the first call of send_range_part().
    std::optional<JsonRangeJoiner> range_joiner_;
    // The response of a unary JSON call, which is held until the status is known.
    std::string json_body_;
    size_t converting_responses_ = 0;
    size_t converting_response_bytes_ = 0;
    std::optional<Status> final_status_;
    mutable bool is_waiting_for_flush_ = false;
    mutable bool owes_on_writable_ = false;
};

}  // namespace assent::etcd
