// HTTP/1.1. A connection handles one request at a time; pipelined requests wait in its input.
#include <fmt/format.h>

#include <boost/beast/http/basic_parser.hpp>
#include <boost/version.hpp>
#include <cctype>
#include <limits>

#include "etcd/http/connection.h"
#include "etcd/http/exchange.h"

namespace assent::etcd {
namespace {

namespace beast = boost::beast;

// The connection is not read while more input than this waits to be parsed.
constexpr size_t kMaxUnparsedBytes = 64 << 10;
// The next request waits while more output than this is unsent.
constexpr size_t kMaxPipelinedOutputBytes = 64 << 10;

// Parses one request and collects its parts.
class RequestParser final : public beast::http::basic_parser<true> {
  public:
    RequestParser() {
        header_limit(kMaxHeadBytes);
        // The exchange limits the body.
        body_limit(std::numeric_limits<uint64_t>::max());
        eager(true);
    }

    RequestHead head;
    // The part of the body that has been parsed but not yet taken.
    std::string body;
    bool is_version_1_0 = false;
    bool expects_continue = false;

  private:
    using Text = beast::string_view;
    using ErrorCode = beast::error_code;

    void on_request_impl(beast::http::verb, Text method, Text target, int version,
                         ErrorCode&) override {
        head.add_header(":method", {method.data(), method.size()});
        head.add_header(":path", {target.data(), target.size()});
        is_version_1_0 = version < 11;
    }
    void on_field_impl(beast::http::field field, Text name, Text value, ErrorCode&) override {
        if (field == beast::http::field::expect) {
            expects_continue = beast::iequals(value, "100-continue");
        }
        // The content type would only select gRPC, which needs HTTP/2.
        if (field == beast::http::field::content_type) return;
        std::string lowercase(name.data(), name.size());
        for (char& c : lowercase) c = static_cast<char>(std::tolower(static_cast<uint8_t>(c)));
        head.add_header(lowercase, {value.data(), value.size()});
    }
#if BOOST_VERSION >= 109000
    void on_trailer_field_impl(beast::http::field, Text, Text, ErrorCode&) override {}
#endif
    size_t on_body_impl(Text data, ErrorCode&) override {
        body.append(data.data(), data.size());
        return data.size();
    }
    size_t on_chunk_body_impl(uint64_t, Text data, ErrorCode& error) override {
        return on_body_impl(data, error);
    }
    void on_response_impl(int, Text, int, ErrorCode&) override {}
    void on_header_impl(ErrorCode&) override {}
    void on_body_init_impl(const boost::optional<uint64_t>&, ErrorCode&) override {}
    void on_chunk_header_impl(uint64_t, Text, ErrorCode&) override {}
    void on_finish_impl(ErrorCode&) override {}
};

class Http1 final : public Protocol, private Responder {
  public:
    explicit Http1(Connection& connection) : connection_(connection) {}
    ~Http1() override {
        if (exchange_) exchange_->abort();
    }

    void receive(std::string_view data) override {
        input_.append(data);
        advance();
    }
    void receive_end() override {
        has_input_ended_ = true;
        advance();
    }
    bool wants_input() const override { return input_.size() - input_offset_ < kMaxUnparsedBytes; }
    bool produce() override;
    bool check_deadlines() override;
    bool carries_calls() const override {
        return exchange_ && exchange_->is_call() && !is_response_complete_;
    }

  private:
    void advance();
    bool parse_input();
    void refuse_malformed_request();
    bool can_reuse_connection() const { return parser_->is_done() && parser_->keep_alive(); }
    void complete_response(bool keeps_connection);

    void send_whole(const Page& page) override;
    void start_stream() override;
    void send_part(std::string_view message) override;
    void end_stream(const Status& status) override;
    size_t buffered_bytes() const override { return connection_.unsent_bytes(); }

    Connection& connection_;
    // The bytes before input_offset_ have been parsed.
    std::string input_;
    size_t input_offset_ = 0;
    bool has_input_ended_ = false;
    // These describe the current request. The parser exists from its first byte.
    std::optional<RequestParser> parser_;
    std::shared_ptr<Exchange> exchange_;
    int64_t request_began_at_us_ = 0;
    bool omits_body_ = false;
    bool is_response_complete_ = false;
};

// Pipelined requests whose responses are immediate are handled a few at a time. produce() continues
// with the others in a later batch of the loop, so that other connections are not delayed.
void Http1::advance() {
    constexpr size_t kRequestsPerTurn = 8;
    for (size_t completed = 0; connection_.is_open();) {
        if (is_response_complete_) {
            if (connection_.unsent_bytes() > kMaxPipelinedOutputBytes) return;
            if (++completed > kRequestsPerTurn) return;
            is_response_complete_ = false;
            exchange_.reset();
            parser_.reset();
        }
        if (parser_ && parser_->is_done()) {
            // A client that has only half-closed its socket looks like one that has gone.
            if (has_input_ended_ && exchange_->may_wait_forever()) connection_.close();
            return;
        }
        if (parse_input()) continue;
        if (has_input_ended_) {
            if (exchange_) exchange_->abort();
            connection_.close_after_output();
        }
        return;
    }
}

// Returns false if more input is needed.
bool Http1::parse_input() {
    if (input_offset_ == input_.size()) return false;
    if (!parser_) {
        parser_.emplace();
        request_began_at_us_ = connection_.context().now_us;
    }
    beast::error_code error;
    const size_t size = parser_->put(boost::asio::const_buffer(input_.data() + input_offset_,
                                                               input_.size() - input_offset_),
                                     error);
    input_offset_ += size;
    compact_buffer(input_, input_offset_);
    const bool needs_more = error == beast::http::error::need_more;
    if (error && !(needs_more && wants_input())) {
        refuse_malformed_request();
        return false;
    }
    if (!parser_->is_header_done()) return false;
    if (!exchange_) {
        omits_body_ = parser_->head.omits_body;
        Responder& responder = *this;
        exchange_ = std::make_shared<Exchange>(connection_, responder, std::move(parser_->head));
        if (parser_->expects_continue && !parser_->is_done() && !parser_->is_version_1_0) {
            connection_.output() += "HTTP/1.1 100 Continue\r\n\r\n";
        }
    }
    exchange_->receive(std::exchange(parser_->body, {}), parser_->is_done());
    return parser_->is_done() || (!needs_more && size > 0);
}

void Http1::refuse_malformed_request() {
    if (exchange_) {
        exchange_->abort();
    } else {
        const Status status{Code::invalid_argument,
                            "assent-etcd: the request is not HTTP/1.1, or its head is too long"};
        connection_.context().log_refusal(connection_.origin(), status.message);
        omits_body_ = false;
        send_whole({400, "application/json", format_json_error(status)});
    }
    connection_.close_after_output();
}

bool Http1::produce() {
    if (is_response_complete_) advance();
    // The next request can be parsed as soon as the output has been written.
    return is_response_complete_ && connection_.is_open();
}

bool Http1::check_deadlines() {
    if (!parser_ || is_response_complete_) return false;
    const int64_t elapsed_us = connection_.context().now_us - request_began_at_us_;
    if (exchange_ ? exchange_->is_request_overdue()
                  : elapsed_us > connection_.request_timeout_us()) {
        connection_.close();
    }
    return exchange_ != nullptr;
}

void Http1::complete_response(bool keeps_connection) {
    is_response_complete_ = true;
    if (!keeps_connection) connection_.close_after_output();
}

void Http1::send_whole(const Page& page) {
    const bool is_reusable = can_reuse_connection();
    const char* connection_header = !is_reusable              ? "Connection: close\r\n"
                                    : parser_->is_version_1_0 ? "Connection: keep-alive\r\n"
                                                              : "";
    std::string& output = connection_.output();
    output += fmt::format("HTTP/1.1 {} {}\r\nContent-Type: {}\r\nContent-Length: {}\r\n{}\r\n",
                          page.http_status, http_reason_for(page.http_status), page.content_type,
                          page.body.size(), connection_header);
    if (!omits_body_) output += page.body;
    complete_response(is_reusable);
}

// The response omits "Connection: close", because Python's http.client would drop the socket, and
// Patroni, which ends a watch by closing that socket, would wait forever.
void Http1::start_stream() {
    std::string& output = connection_.output();
    output += "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n";
    output += parser_->is_version_1_0 ? "\r\n" : "Transfer-Encoding: chunked\r\n\r\n";
}

// etcd3gw requires each message to be exactly one chunk, including its newline.
void Http1::send_part(std::string_view message) {
    std::string& output = connection_.output();
    if (parser_->is_version_1_0) {
        output += message;
    } else {
        output.append(fmt::format("{:x}\r\n", message.size())).append(message).append("\r\n");
    }
}

// Ends a streamed response. The connection is closed after a watch, because Patroni 3.0 does not
// otherwise notice that the watch has ended.
void Http1::end_stream(const Status&) {
    if (parser_->is_version_1_0) return complete_response(false);
    connection_.output() += "0\r\n\r\n";
    complete_response(can_reuse_connection() && exchange_->method() != Method::watch);
}

}  // namespace

std::unique_ptr<Protocol> make_http1(Connection& connection) {
    return std::make_unique<Http1>(connection);
}

}  // namespace assent::etcd
