#include "etcd/http/exchange.h"

#include <strings.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "etcd/http/gzip.h"

namespace assent::etcd {
namespace {

// As in etcd, the transport accepts somewhat larger requests than the service, so that a request
// that is slightly too large gets the error that clients know.
constexpr size_t kGrpcMarginBytes = 512 << 10;
constexpr size_t kMaxStrangerRequestBytes = 4 << 10;
constexpr size_t kGrpcPrefixBytes = 5;

// Above these amounts of buffered output, calls are not writable and their requests wait.
constexpr size_t kMaxOutputBytesPerCall = 256 << 10;
constexpr size_t kMaxOutputBytesPerConnection = 16 << 20;
// If buffered output exceeds this hard limit, even calls that are already in progress fail.
constexpr size_t kOutputBytesCeiling = 256 << 20;

constexpr size_t kMaxInlineJsonBytes = 64 << 10;
constexpr size_t kMaxPendingConversions = 8192;

// Returns the token in the value of an Authorization header, whose scheme is optional.
std::string_view strip_bearer_scheme(std::string_view value) {
    constexpr std::string_view kScheme = "bearer ";
    const bool has_scheme = value.size() > kScheme.size() &&
                            strncasecmp(value.data(), kScheme.data(), kScheme.size()) == 0;
    return has_scheme ? value.substr(kScheme.size()) : value;
}

}  // namespace

void RequestHead::add_header(std::string_view name, std::string_view value) {
    if (name == ":path") {
        path = value;
    } else if (name == ":method") {
        is_post = value == "POST";
        omits_body = value == "HEAD";
    } else if (name == ":authority" || name == "host") {
        authority = value;
    } else if (name == "content-type") {
        is_grpc = value == "application/grpc" || value.starts_with("application/grpc+proto") ||
                  value.starts_with("application/grpc;");
    } else if (name == "token" || name == "grpc-metadata-token") {
        token = value;
    } else if (name == "authorization" && token.empty()) {
        token = strip_bearer_scheme(value);
    } else if (name == "hasleader" || name == "grpc-metadata-hasleader") {
        requires_leader = value == "true";
    } else if (name == "grpc-encoding") {
        uses_gzip = value == "gzip";
    } else if (name == "origin") {
        has_origin = true;
    }
}

Exchange::Exchange(Connection& connection, Responder& responder, RequestHead head)
    : connection_(&connection), responder_(&responder), context_(connection.context()),
      peer_(connection.peer()), head_(std::move(head)), created_at_us_(context_.now_us) {
    connection.note_activity();
    connection.try_to_trust(head_.token);
    refusal_ = select_route();
    if (route_) ++context_.options.statistics->methods[size_t(method())].started;
}

Status Exchange::select_route() {
    if (head_.has_origin) {
        return {Code::permission_denied,
                "assent-etcd: requests from a web page are refused; omit the header Origin"};
    }
    const std::string_view path = std::string_view(head_.path).substr(0, head_.path.find('?'));
    if (!head_.is_grpc && !is_json_path(path)) return {};
    if (peer_->is_monitor)
        return {Code::permission_denied,
                "assent-etcd: this address serves only metrics and health"};
    if (!head_.is_post)
        return {Code::unimplemented,
                "assent-etcd: calls must use the method POST; WebSocket is not supported"};
    route_ = head_.is_grpc ? find_grpc_route(path) : find_json_route(path);
    return route_ ? Status{} : explain_missing_route(path);
}

bool Exchange::may_wait_forever() const {
    return route_ && (method() == Method::watch || method() == Method::observe ||
                      method() == Method::snapshot || method() == Method::lock ||
                      method() == Method::campaign);
}

bool Exchange::is_request_overdue() const {
    if (!is_open() || has_body_ended_) return false;
    if (has_request_stream() && connection_->is_trusted()) return false;
    return context_.now_us - created_at_us_ > connection_->request_timeout_us();
}

// ---- Requests

void Exchange::receive(std::string_view data, bool is_last) {
    if (!is_open() || have_requests_ended_) return;
    has_body_ended_ = is_last;
    if (head_.is_grpc && !route_) return finish(refusal_);
    const size_t total = input_.size() - input_offset_ + data.size();
    if (const Status status = check_request_size(total); !status.is_ok()) return cancel(status);
    // In the common case, whole messages are passed on without being copied.
    while (head_.is_grpc && input_.empty() && !data.empty() && has_output_room()) {
        const size_t size = take_grpc_request(data);
        if (!is_open()) return;
        if (size == 0) break;
        data.remove_prefix(size);
    }
    if (!connection_->reserve_input(data.size())) return cancel(kTooManyRequests);
    reserved_input_bytes_ += data.size();
    input_.append(data);
    process_input();
}

size_t Exchange::get_max_grpc_bytes() const {
    return context_.options.limits.max_bytes + kGrpcMarginBytes;
}

Status Exchange::check_request_size(size_t bytes) {
    if (bytes <= kMaxStrangerRequestBytes) return {};
    // This leaves room for the base64 encoding of the largest gRPC message.
    if (is_json() && bytes > get_max_grpc_bytes() * 3 / 2) return kTooLarge;
    return connection_->try_to_trust(head_.token);
}

void Exchange::process_input() {
    while (is_open() && !is_converting_request_ && !have_requests_ended_) {
        const std::string_view input = std::string_view(input_).substr(input_offset_);
        const bool has_work = !input.empty() || !has_started_;
        if (has_work && !has_output_room()) return wait_for_flush();
        if (!route_) {
            // Waiting for the end of a refused request keeps an HTTP/1.1 connection usable.
            if (!has_body_ended_) return;
            if (refusal_.is_ok()) return request_page();
            return finish(refusal_);
        }
        const size_t size = head_.is_grpc ? take_grpc_request(input) : take_json_request(input);
        if (!is_open()) return recycle_buffer(input_);
        if (size == 0) {
            if (has_body_ended_) handle_end_of_requests();
            return;
        }
        input_offset_ += size;
        reserved_input_bytes_ -= size;
        connection_->release_input(size);
        compact_buffer(input_, input_offset_);
    }
}

size_t Exchange::take_grpc_request(std::string_view input) {
    if (input.size() < kGrpcPrefixBytes) return 0;
    size_t size = 0;
    for (const char byte : input.substr(1, 4)) size = size << 8 | static_cast<uint8_t>(byte);
    const bool is_compressed = input[0] != 0;
    if (is_compressed && !head_.uses_gzip) {
        cancel({Code::unimplemented, "assent-etcd: the compression is not supported; use gzip"});
    } else if (size > get_max_grpc_bytes()) {
        cancel({Code::resource_exhausted,
                fmt::format("assent-etcd: the request has {} bytes, but the limit is {}", size,
                            get_max_grpc_bytes())});
    } else if (has_started_ && !has_request_stream()) {
        cancel({Code::invalid_argument, "assent-etcd: this method takes only one request"});
    } else if (input.size() - kGrpcPrefixBytes >= size) {
        const std::string_view request = input.substr(kGrpcPrefixBytes, size);
        if (is_compressed) {
            deliver_compressed(request);
        } else {
            deliver(request);
        }
        return kGrpcPrefixBytes + size;
    }
    return 0;
}

void Exchange::deliver_compressed(std::string_view compressed) {
    const Status trust = connection_->try_to_trust(head_.token);
    const size_t max_bytes = trust.is_ok() ? get_max_grpc_bytes() : kMaxStrangerRequestBytes;
    const std::optional<std::string> request = decompress_gzip(compressed, max_bytes);
    if (!request)
        return cancel({Code::internal, "assent-etcd: the request is not valid gzip data"});
    if (request->size() > max_bytes) return cancel(trust.is_ok() ? kTooLarge : trust);
    context_.batch_read_bytes += request->size();
    deliver(*request);
}

size_t Exchange::take_json_request(std::string_view input) {
    size_t size = has_request_stream() ? splitter_.find_end(input) : 0;
    if (size == 0 && has_body_ended_ && !is_json_blank(input)) size = input.size();
    if (size > kMaxInlineJsonBytes) {
        convert_request_on_worker(input.substr(0, size));
    } else if (size > 0) {
        deliver_converted(
            decode_json_request(*route_, input.substr(0, size), context_.options.limits));
    }
    return size;
}

void Exchange::convert_request_on_worker(std::string_view json) {
    if (context_.worker.pending() >= kMaxPendingConversions ||
        !connection_->reserve_input(json.size()))
        return cancel(kTooManyRequests);
    reserved_input_bytes_ += json.size();
    is_converting_request_ = true;
    context_.worker.compute(
        [route = route_, text = std::string(json), limits = context_.options.limits] {
            return decode_json_request(*route, text, limits);
        },
        [size = json.size(), self = shared_from_this()](const Converted& request) {
            self->is_converting_request_ = false;
            if (!self->is_open()) return;
            self->reserved_input_bytes_ -= size;
            self->connection_->release_input(size);
            self->deliver_converted(request);
            self->process_input();
        });
}

void Exchange::deliver_converted(const Converted& request) {
    if (!request.status.is_ok()) return cancel(request.status);
    deliver(request.data);
}

void Exchange::deliver(std::string_view request) {
    if (!context_.service.is_serving()) connection_->close();
    if (!connection_->is_open()) return abort();
    context_.request_batch_end();
    context_.options.statistics->received_bytes += request.size();
    if (!std::exchange(has_started_, true)) {
        context_.service.start_call(shared_from_this(), request);
    } else if (const auto handlers = handlers_; handlers && handlers->on_request) {
        handlers->on_request(request);
    }
}

void Exchange::handle_end_of_requests() {
    have_requests_ended_ = true;
    if (head_.is_grpc) {
        if (input_offset_ < input_.size() || (!has_started_ && !has_request_stream())) {
            return cancel({Code::invalid_argument, "assent-etcd: the request is incomplete"});
        }
        if (!has_started_) return finish({});
    } else if (!has_started_) {
        deliver("");
    }
    if (!has_request_stream()) return;
    if (const auto handlers = handlers_; handlers && handlers->on_requests_end) {
        context_.request_batch_end();
        handlers->on_requests_end();
    }
}

void Exchange::request_page() {
    have_requests_ended_ = true;
    context_.request_batch_end();
    context_.service.get_page(*peer_, head_.path, [self = shared_from_this()](const Page& page) {
        if (!self->is_open()) return;
        self->responder_->send_whole(page);
        self->detach();
    });
}

// ---- Responses

bool Exchange::has_output_room() const {
    return responder_->buffered_bytes() + converting_response_bytes_ < kMaxOutputBytesPerCall &&
           connection_->buffered_output_bytes() < kMaxOutputBytesPerConnection;
}

bool Exchange::is_writable() const {
    if (!is_open()) return false;
    if (has_output_room()) return true;
    owes_on_writable_ = true;
    wait_for_flush();
    return false;
}

void Exchange::wait_for_flush() const {
    if (std::exchange(is_waiting_for_flush_, true)) return;
    connection_->resume_after_flush(std::const_pointer_cast<Exchange>(shared_from_this()));
}

void Exchange::resume() {
    is_waiting_for_flush_ = false;
    process_input();
    if (!owes_on_writable_ || !is_writable()) return;
    owes_on_writable_ = false;
    if (const auto handlers = handlers_; handlers && handlers->on_writable) {
        context_.request_batch_end();
        handlers->on_writable();
    }
}

void Exchange::set_handlers(Handlers handlers) {
    if (is_open()) handlers_ = std::make_shared<const Handlers>(std::move(handlers));
}

void Exchange::send(std::string response) {
    if (!is_open()) return;
    if (connection_->buffered_output_bytes() > kOutputBytesCeiling) {
        if (context_.refusal_log.allows(context_.now_us)) {
            ASSENT_WARNING("closing a connection from {}, which does not read its responses",
                           connection_->origin());
        }
        return connection_->close();
    }
    context_.options.statistics->sent_bytes += response.size();
    // A client that has logged in must not be evicted before its next request.
    if (method() == Method::authenticate) {
        pb::AuthenticateResponse login;
        if (login.ParseFromString(response)) connection_->try_to_trust(login.token());
    }
    if (head_.is_grpc) {
        if (!range_joiner_) write_grpc_prefix(response.size());
        write_part(response);
    } else if (converting_responses_ > 0 || response.size() > kMaxInlineJsonBytes) {
        convert_response_on_worker(std::move(response));
    } else {
        write_json(encode_json_response(*route_, response));
    }
    // Call is_writable() for its side effect: if the output buffer is full, it arranges for
    // on_writable to be called later.
    if (route_->streaming != Streaming::none) is_writable();
}

void Exchange::send_range_part(std::string part, uint64_t total_bytes) {
    if (!is_open()) return;
    if (!range_joiner_) {
        range_joiner_.emplace();
        if (head_.is_grpc) write_grpc_prefix(total_bytes);
    }
    send(std::move(part));
}

void Exchange::write_grpc_prefix(uint64_t size) {
    const char prefix[kGrpcPrefixBytes] = {0, static_cast<char>(size >> 24),
                                           static_cast<char>(size >> 16),
                                           static_cast<char>(size >> 8), static_cast<char>(size)};
    write_part({prefix, sizeof prefix});
}

void Exchange::convert_response_on_worker(std::string response) {
    if (context_.worker.pending() >= kMaxPendingConversions && converting_responses_ == 0) {
        return write_json({kTooManyRequests, {}});
    }
    const size_t size = response.size();
    ++converting_responses_;
    converting_response_bytes_ += size;
    connection_->hold_output(size);
    context_.worker.compute(
        [route = route_, binary = std::move(response)] {
            return encode_json_response(*route, binary);
        },
        [size, self = shared_from_this()](Converted json) {
            if (!self->connection_) return;
            --self->converting_responses_;
            self->converting_response_bytes_ -= size;
            self->connection_->release_output(size);
            self->write_json(std::move(json));
            if (self->connection_ && self->final_status_ && self->converting_responses_ == 0) {
                self->complete_response();
            }
        });
}

void Exchange::write_json(Converted response) {
    if (!response.status.is_ok()) {
        // This may be inside send(), from which no handler may be called.
        context_.loop.defer([self = shared_from_this(), handlers = std::move(handlers_)] {
            if (handlers && handlers->on_cancel) handlers->on_cancel();
        });
        final_status_ = response.status;
        complete_response();
    } else if (range_joiner_) {
        write_part(range_joiner_->add_part(std::move(response.data)));
    } else if (route_->streaming == Streaming::none) {
        json_body_ = std::move(response.data);
    } else {
        write_part(response.data);
    }
}

void Exchange::write_part(std::string_view message) {
    if (!std::exchange(has_started_stream_, true)) responder_->start_stream();
    responder_->send_part(message);
    connection_->schedule_flush();
}

void Exchange::finish(const Status& status) {
    if (!is_open()) return;
    final_status_ = status;
    if (converting_responses_ == 0) complete_response();
    // This comes last, because the handlers may own the last reference to this object.
    const auto handlers = std::move(handlers_);
}

void Exchange::complete_response() {
    const Status& status = *final_status_;
    // The service logs the refusals of the calls that have reached it.
    if (!status.is_ok() && !has_started_)
        context_.log_refusal(connection_->origin(), status.message);
    count_end(status.code);
    if (head_.is_grpc) {
        responder_->end_stream(status);
    } else if (range_joiner_ && has_started_stream_) {
        // After an error, the incomplete JSON text keeps the client from using a part of the range.
        if (status.is_ok()) responder_->send_part(JsonRangeJoiner::finish());
        responder_->end_stream(status);
    } else if (has_started_stream_) {
        if (!status.is_ok()) responder_->send_part(format_json_stream_error(status));
        responder_->end_stream(status);
    } else {
        responder_->send_whole(
            {http_status_for(status.code), "application/json",
             status.is_ok() ? std::move(json_body_) : format_json_error(status)});
    }
    detach();
}

void Exchange::count_end(Code code) {
    if (!route_) return;
    MethodStatistics& statistics = context_.options.statistics->methods[size_t(method())];
    ++statistics.finished[size_t(code)];
    statistics.durations.record(raw_now_us() - created_at_us_);
}

// Ends the call for a reason that the service does not know about.
void Exchange::cancel(const Status& status) {
    const auto handlers = handlers_;
    finish(status);
    notify_cancel(handlers);
}

void Exchange::abort() {
    if (!connection_) return;
    count_end(Code::cancelled);
    detach();
    notify_cancel(std::exchange(handlers_, nullptr));
}

void Exchange::notify_cancel(const std::shared_ptr<const Handlers>& handlers) {
    if (!handlers || !handlers->on_cancel) return;
    context_.request_batch_end();
    handlers->on_cancel();
}

void Exchange::detach() {
    connection_->release_input(reserved_input_bytes_);
    connection_->release_output(converting_response_bytes_);
    connection_->note_activity();
    connection_->schedule_flush();
    connection_ = nullptr;
    responder_ = nullptr;
}

}  // namespace assent::etcd
