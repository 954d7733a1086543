// HTTP/2 on nghttp2, including the framing and the trailers of gRPC responses.
#include <fmt/format.h>
#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <list>

#include "etcd/http/connection.h"
#include "etcd/http/exchange.h"

namespace assent::etcd {
namespace {

constexpr uint32_t kMaxTrustedStreams = 4096;
constexpr uint32_t kMaxStrangerStreams = 16;
constexpr uint32_t kMaxTrustedResetsPerSecond = 4 * kMaxTrustedStreams;
constexpr uint32_t kMaxStrangerResetsPerSecond = 100;
// The windows do not bound memory; Connection::reserve_input() does.
constexpr int32_t kStreamWindowBytes = 4 << 20;
constexpr int32_t kConnectionWindowBytes = 16 << 20;
// Frames are serialized only while less than this is unsent.
constexpr size_t kMaxSerializedBytes = 512 << 10;

// Builds a header without copying. `name` must be a string literal, and so must `value` if `flags`
// includes NGHTTP2_NV_FLAG_NO_COPY_VALUE.
nghttp2_nv make_header(std::string_view name, std::string_view value,
                       uint8_t flags = NGHTTP2_NV_FLAG_NO_COPY_VALUE) {
    return {reinterpret_cast<uint8_t*>(const_cast<char*>(name.data())),
            reinterpret_cast<uint8_t*>(const_cast<char*>(value.data())), name.size(), value.size(),
            static_cast<uint8_t>(flags | NGHTTP2_NV_FLAG_NO_COPY_NAME)};
}

nghttp2_nv copy_header(std::string_view name, std::string_view value) {
    return make_header(name, value, NGHTTP2_NV_FLAG_NONE);
}

std::string_view view_bytes(const uint8_t* data, size_t size) {
    return {reinterpret_cast<const char*>(data), size};
}

std::string encode_grpc_message(std::string_view message) {
    std::string encoded;
    for (const char c : message.substr(0, 1024)) {
        if (c < ' ' || c > '~' || c == '%') {
            encoded += fmt::format("%{:02X}", static_cast<uint8_t>(c));
        } else {
            encoded += c;
        }
    }
    // The value of a header must not end in a space.
    return encoded.erase(encoded.find_last_not_of(' ') + 1);
}

class Http2Stream final : public Responder {
  public:
    Http2Stream(Connection& connection, nghttp2_session* session, int32_t id)
        : connection_(connection), session_(session), id_(id),
          progress_at_us_(connection.context().now_us) {}
    ~Http2Stream() {
        if (exchange_) exchange_->abort();
        connection_.release_output(buffered_bytes());
    }
    Http2Stream(const Http2Stream&) = delete;
    Http2Stream& operator=(const Http2Stream&) = delete;

    // Returns false if the head is too long.
    bool add_header(std::string_view name, std::string_view value) {
        head_bytes_ += name.size() + value.size() + 32;
        if (!exchange_) head_.add_header(name, value);
        return head_bytes_ <= kMaxHeadBytes;
    }
    void end_head() {
        if (exchange_) return;
        is_grpc_ = head_.is_grpc;
        omits_body_ = head_.omits_body;
        exchange_ = std::make_shared<Exchange>(connection_, *this, std::move(head_));
    }
    void receive(std::string_view data, bool is_last) {
        if (exchange_) exchange_->receive(data, is_last);
    }
    bool is_grpc() const { return is_grpc_; }
    bool is_call() const { return exchange_ && exchange_->is_call(); }
    void check_deadlines();

    void send_whole(const Page& page) override;
    void start_stream() override;
    void send_part(std::string_view message) override;
    void end_stream(const Status& status) override;
    size_t buffered_bytes() const override { return output_.size() - output_offset_; }

    // This stream's place in the list that owns it.
    std::list<Http2Stream>::iterator position;

  private:
    void submit_response(const nghttp2_nv* headers, size_t count, bool has_body);
    void submit_grpc_status(bool is_whole_response);
    void append_output(std::string_view data);
    void resume_output();
    void check_result(int result);
    ssize_t read_output(uint8_t* buffer, size_t size, uint32_t& flags);

    Connection& connection_;
    nghttp2_session* const session_;
    const int32_t id_;
    RequestHead head_;
    size_t head_bytes_ = 0;
    std::shared_ptr<Exchange> exchange_;
    bool is_grpc_ = false;
    bool omits_body_ = false;
    bool has_response_ = false;
    bool has_ended_ = false;
    bool is_deferred_ = false;
    bool is_reset_ = false;
    Status status_;
    // The bytes before output_offset_ have been passed to nghttp2.
    std::string output_;
    size_t output_offset_ = 0;
    int64_t progress_at_us_;
};

void Http2Stream::check_deadlines() {
    const int64_t now_us = connection_.context().now_us;
    const int64_t stalled_us = now_us - progress_at_us_;
    if (!exchange_ || is_reset_) {
        // An unfinished head blocks the whole connection, and so does a reset that cannot be sent.
        if (stalled_us > connection_.request_timeout_us()) connection_.close();
    } else if (exchange_->is_request_overdue() || (has_ended_ && stalled_us > kStalledWriteUs)) {
        is_reset_ = true;
        progress_at_us_ = now_us;
        exchange_->abort();
        check_result(nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, id_, NGHTTP2_CANCEL));
        connection_.schedule_flush();
    }
}

void Http2Stream::send_whole(const Page& page) {
    const std::string status = std::to_string(page.http_status);
    const std::string length = std::to_string(page.body.size());
    const nghttp2_nv headers[] = {copy_header(":status", status),
                                  copy_header("content-type", page.content_type),
                                  copy_header("content-length", length)};
    submit_response(headers, std::size(headers), !omits_body_);
    if (!omits_body_) append_output(page.body);
    end_stream({});
}

void Http2Stream::start_stream() {
    const nghttp2_nv headers[] = {make_header(":status", "200"),
                                  make_header("content-type",
                                              is_grpc_ ? "application/grpc" : "application/json")};
    submit_response(headers, std::size(headers), true);
}

void Http2Stream::send_part(std::string_view message) {
    append_output(message);
    resume_output();
}

void Http2Stream::end_stream(const Status& status) {
    has_ended_ = true;
    status_ = status;
    progress_at_us_ = connection_.context().now_us;
    if (has_response_) {
        resume_output();
    } else {
        submit_grpc_status(true);
    }
}

void Http2Stream::submit_response(const nghttp2_nv* headers, size_t count, bool has_body) {
    has_response_ = true;
    nghttp2_data_provider provider{};
    provider.source.ptr = this;
    provider.read_callback = [](nghttp2_session*, int32_t, uint8_t* buffer, size_t size,
                                uint32_t* flags, nghttp2_data_source* source, void*) {
        return static_cast<Http2Stream*>(source->ptr)->read_output(buffer, size, *flags);
    };
    check_result(
        nghttp2_submit_response(session_, id_, headers, count, has_body ? &provider : nullptr));
}

void Http2Stream::submit_grpc_status(bool is_whole_response) {
    const std::string code = std::to_string(static_cast<int>(status_.code));
    const std::string message = encode_grpc_message(status_.message);
    const nghttp2_nv headers[] = {make_header(":status", "200"),
                                  make_header("content-type", "application/grpc"),
                                  status_.is_ok() ? make_header("grpc-status", "0")
                                                  : copy_header("grpc-status", code),
                                  copy_header("grpc-message", message)};
    const size_t count = message.empty() ? 3 : 4;
    if (is_whole_response) {
        submit_response(headers, count, false);
    } else {
        check_result(nghttp2_submit_trailer(session_, id_, headers + 2, count - 2));
    }
}

void Http2Stream::append_output(std::string_view data) {
    output_.append(data);
    connection_.hold_output(data.size());
}

void Http2Stream::resume_output() {
    if (std::exchange(is_deferred_, false)) {
        check_result(nghttp2_session_resume_data(session_, id_));
    }
}

void Http2Stream::check_result(int result) {
    if (nghttp2_is_fatal(result)) connection_.close();
}

ssize_t Http2Stream::read_output(uint8_t* buffer, size_t size, uint32_t& flags) {
    size = output_.copy(reinterpret_cast<char*>(buffer), size, output_offset_);
    output_offset_ += size;
    compact_buffer(output_, output_offset_);
    connection_.release_output(size);
    progress_at_us_ = connection_.context().now_us;
    if (has_ended_ && buffered_bytes() == 0) {
        flags |= NGHTTP2_DATA_FLAG_EOF;
        if (is_grpc_) {
            flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
            submit_grpc_status(false);
        }
    } else if (size == 0) {
        is_deferred_ = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    return static_cast<ssize_t>(size);
}

class Http2 final : public Protocol {
  public:
    explicit Http2(Connection& connection) : connection_(connection) {}
    ~Http2() override {
        streams_.clear();
        nghttp2_session_del(session_);
    }

    // Returns false if memory has run out.
    bool start();

    void receive(std::string_view data) override {
        const auto* bytes = reinterpret_cast<const uint8_t*>(data.data());
        if (nghttp2_session_mem_recv(session_, bytes, data.size()) < 0) connection_.close();
    }
    void receive_end() override { connection_.close(); }
    bool wants_input() const override { return true; }
    bool produce() override;
    bool check_deadlines() override {
        recent_resets_ = 0;
        for (Http2Stream& stream : streams_) stream.check_deadlines();
        return !streams_.empty();
    }
    bool carries_calls() const override {
        return has_carried_grpc_ ||
               std::any_of(streams_.begin(), streams_.end(), std::mem_fn(&Http2Stream::is_call));
    }
    void on_trusted() override { submit_settings(); }
    void announce_close() override;

  private:
    static void set_callbacks(nghttp2_session_callbacks* callbacks);
    static Http2& from(void* self) { return *static_cast<Http2*>(self); }
    Http2Stream* find_stream(int32_t id) const {
        return static_cast<Http2Stream*>(nghttp2_session_get_stream_user_data(session_, id));
    }
    void submit_settings();
    int open_stream(const nghttp2_frame& frame);
    int handle_received_frame(const nghttp2_frame& frame);
    int handle_sent_frame(const nghttp2_frame& frame);
    int close_stream(int32_t id, uint32_t error_code);

    Connection& connection_;
    nghttp2_session* session_ = nullptr;
    std::list<Http2Stream> streams_;
    bool has_carried_grpc_ = false;
    // The number of streams that have been reset since the last check of the deadlines.
    uint32_t recent_resets_ = 0;
};

bool Http2::start() {
    nghttp2_session_callbacks* callbacks = nullptr;
    nghttp2_option* options = nullptr;
    if (nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&options) == 0) {
        set_callbacks(callbacks);
        nghttp2_option_set_no_closed_streams(options, 1);
        // Version 3.5.0 of etcd's Go client sends its list of endpoints as the authority, which is
        // invalid in HTTP. The checks protect proxies, and this server forwards no headers.
        nghttp2_option_set_no_http_messaging(options, 1);
#if NGHTTP2_VERSION_NUM >= 0x013900
        // The default is too low for a client that cancels many watches at once.
        nghttp2_option_set_stream_reset_rate_limit(options, kMaxTrustedResetsPerSecond,
                                                   kMaxTrustedResetsPerSecond);
#endif
        if (nghttp2_session_server_new2(&session_, callbacks, this, options) != 0) {
            session_ = nullptr;
        }
    }
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    if (session_) submit_settings();
    return session_ != nullptr;
}

void Http2::set_callbacks(nghttp2_session_callbacks* callbacks) {
    nghttp2_session_callbacks_set_on_begin_headers_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame* frame, void* self) {
            return from(self).open_stream(*frame);
        });
    nghttp2_session_callbacks_set_on_header_callback(
        callbacks,
        [](nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name, size_t name_size,
           const uint8_t* value, size_t value_size, uint8_t, void* self) -> int {
            Http2Stream* stream = from(self).find_stream(frame->hd.stream_id);
            const bool fits = !stream || stream->add_header(view_bytes(name, name_size),
                                                            view_bytes(value, value_size));
            return fits ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
        });
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(
        callbacks,
        [](nghttp2_session*, uint8_t, int32_t id, const uint8_t* data, size_t size, void* self) {
            if (Http2Stream* stream = from(self).find_stream(id)) {
                stream->receive(view_bytes(data, size), false);
            }
            return 0;
        });
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, [](nghttp2_session*,
                                                                       const nghttp2_frame* frame,
                                                                       void* self) {
        return from(self).handle_received_frame(*frame);
    });
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, [](nghttp2_session*,
                                                                       const nghttp2_frame* frame,
                                                                       void* self) {
        return from(self).handle_sent_frame(*frame);
    });
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame* frame, int error, void* self) {
            // Go's gRPC client closes a connection with a GOAWAY that nghttp2 considers invalid.
            if (frame->hd.type == NGHTTP2_GOAWAY) return 0;
            const Connection& connection = from(self).connection_;
            connection.context().log_refusal(connection.origin(),
                                             fmt::format("invalid HTTP/2 frame of type {}: {}",
                                                         frame->hd.type, nghttp2_strerror(error)));
            return 0;
        });
    nghttp2_session_callbacks_set_on_stream_close_callback(
        callbacks, [](nghttp2_session*, int32_t id, uint32_t error_code, void* self) {
            return from(self).close_stream(id, error_code);
        });
}

void Http2::submit_settings() {
    const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS,
         connection_.is_trusted() ? kMaxTrustedStreams : kMaxStrangerStreams},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kStreamWindowBytes},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, kMaxHeadBytes}};
    if (nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, std::size(settings)) != 0 ||
        nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0,
                                              kConnectionWindowBytes) != 0) {
        connection_.close();
    }
    connection_.schedule_flush();
}

int Http2::open_stream(const nghttp2_frame& frame) {
    if (frame.hd.type != NGHTTP2_HEADERS || frame.headers.cat != NGHTTP2_HCAT_REQUEST) return 0;
    Http2Stream& stream = streams_.emplace_back(connection_, session_, frame.hd.stream_id);
    stream.position = std::prev(streams_.end());
    return nghttp2_session_set_stream_user_data(session_, frame.hd.stream_id, &stream);
}

int Http2::handle_received_frame(const nghttp2_frame& frame) {
    if (frame.hd.type != NGHTTP2_HEADERS && frame.hd.type != NGHTTP2_DATA) return 0;
    Http2Stream* stream = find_stream(frame.hd.stream_id);
    if (!stream) return 0;
    const bool is_last = frame.hd.flags & NGHTTP2_FLAG_END_STREAM;
    if (frame.hd.type == NGHTTP2_HEADERS) {
        stream->end_head();
        has_carried_grpc_ |= stream->is_grpc();
    }
    if (is_last || frame.hd.type == NGHTTP2_HEADERS) stream->receive({}, is_last);
    return 0;
}

// Frees a stream whose response is complete while its request is still open.
int Http2::handle_sent_frame(const nghttp2_frame& frame) {
    const bool is_last = (frame.hd.type == NGHTTP2_HEADERS || frame.hd.type == NGHTTP2_DATA) &&
                         (frame.hd.flags & NGHTTP2_FLAG_END_STREAM);
    const int32_t id = frame.hd.stream_id;
    if (!is_last || nghttp2_session_get_stream_remote_close(session_, id) != 0) return 0;
    return nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, id, NGHTTP2_NO_ERROR);
}

int Http2::close_stream(int32_t id, uint32_t error_code) {
    const uint32_t limit =
        connection_.is_trusted() ? kMaxTrustedResetsPerSecond : kMaxStrangerResetsPerSecond;
    Http2Stream* stream = find_stream(id);
    const bool is_reset =
        error_code != NGHTTP2_NO_ERROR || nghttp2_session_get_stream_local_close(session_, id) == 0;
    if (is_reset && ++recent_resets_ > limit) connection_.close();
    if (stream) streams_.erase(stream->position);
    return 0;
}

bool Http2::produce() {
    while (connection_.unsent_bytes() < kMaxSerializedBytes) {
        const uint8_t* data = nullptr;
        const ssize_t size = nghttp2_session_mem_send(session_, &data);
        if (size > 0) {
            connection_.output() += view_bytes(data, static_cast<size_t>(size));
            continue;
        }
        if (size < 0 ||
            (!nghttp2_session_want_read(session_) && !nghttp2_session_want_write(session_))) {
            connection_.close();
        }
        return false;
    }
    return true;
}

void Http2::announce_close() {
    // nghttp2 discards the queued responses once the session is terminated.
    produce();
    nghttp2_session_terminate_session(session_, NGHTTP2_NO_ERROR);
}

}  // namespace

std::unique_ptr<Protocol> make_http2(Connection& connection) {
    auto protocol = std::make_unique<Http2>(connection);
    if (!protocol->start()) return nullptr;
    return protocol;
}

}  // namespace assent::etcd
