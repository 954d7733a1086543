// Buffering of incoming and outgoing frames.
#include "common/net/frames.h"

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "common/codec/field_writer.h"
#include "common/codec/scan.h"

namespace assent::net {

namespace {

constexpr size_t kReadChunkBytes = 64u << 10;
// A read buffer above this size is freed once it is empty.
constexpr size_t kMaxIdleBufferBytes = 256u << 10;
// A body up to this size is copied into the last chunk.
constexpr size_t kMaxCopiedBodyBytes = 4u << 10;
constexpr size_t kChunkBytes = 64u << 10;
// An empty queue keeps a chunk up to this size, so that the next frames need no allocation.
constexpr size_t kMaxIdleChunkBytes = 16u << 10;
// The maximum number of buffers in one sendmsg() call.
constexpr size_t kMaxIovecs = 64;

uint32_t decode_length(const char* p) {
    uint32_t value = 0;
    for (int i = 0; i < 4; ++i) value |= uint32_t(uint8_t(p[i])) << (8 * i);
    return value;
}

}  // namespace

std::string encode_u32(uint32_t value) {
    std::string out(kLengthBytes, '\0');
    for (size_t i = 0; i < kLengthBytes; ++i) out[i] = char(value >> (8 * i));
    return out;
}

char* FrameReader::reserve(size_t min_bytes) {
    if (capacity_ - end_ >= min_bytes) return buffer_.get() + end_;
    const size_t buffered = end_ - begin_;
    if (begin_ > 0 && capacity_ - buffered >= min_bytes && buffered <= capacity_ / 2) {
        std::memmove(buffer_.get(), buffer_.get() + begin_, buffered);
    } else {
        capacity_ = std::max(2 * capacity_, buffered + min_bytes);
        auto new_buffer = std::make_unique_for_overwrite<char[]>(capacity_);
        if (buffered > 0) std::memcpy(new_buffer.get(), buffer_.get() + begin_, buffered);
        buffer_ = std::move(new_buffer);
    }
    begin_ = 0;
    end_ = buffered;
    return buffer_.get() + end_;
}

void FrameReader::release_if_idle() {
    if (begin_ != end_) return;
    begin_ = end_ = 0;
    if (capacity_ > kMaxIdleBufferBytes) {
        buffer_.reset();
        capacity_ = 0;
    }
}

FrameReader::ReadResult FrameReader::read_from(int socket, size_t budget) {
    PlainSocket plain(socket);
    return read_from(plain, budget);
}

FrameReader::ReadResult FrameReader::read_from(Channel& channel, size_t budget) {
    release_if_idle();
    for (size_t bytes_read = 0; bytes_read < budget;) {
        char* destination = reserve(std::min(kReadChunkBytes, budget));
        const size_t space = capacity_ - end_;
        const ssize_t n = channel.receive(destination, std::min(space, budget - bytes_read));
        if (n == 0) return ReadResult::ended;
        if (n < 0) {
            if (errno == EINTR) continue;
            return errno == EAGAIN || errno == EWOULDBLOCK ? ReadResult::open : ReadResult::failed;
        }
        end_ += size_t(n);
        bytes_read += size_t(n);
        // A short read almost certainly drained the socket. If it did not, the level-triggered loop
        // reports the socket again.
        if (size_t(n) < space && !channel.has_input()) break;
    }
    return ReadResult::open;
}

void FrameReader::feed(std::string_view bytes) {
    release_if_idle();
    if (bytes.empty()) return;
    std::memcpy(reserve(bytes.size()), bytes.data(), bytes.size());
    end_ += bytes.size();
}

bool FrameReader::has_next() const {
    if (is_broken_ || buffered_bytes() < kLengthBytes) return false;
    const size_t length = decode_length(buffer_.get() + begin_);
    return length > max_frame_ || buffered_bytes() - kLengthBytes >= length;
}

bool FrameReader::next(std::string_view& frame) {
    if (is_broken_ || buffered_bytes() < kLengthBytes) return false;
    const char* start = buffer_.get() + begin_;
    const size_t length = decode_length(start);
    if (length > max_frame_) {
        is_broken_ = true;
        return false;
    }
    if (buffered_bytes() - kLengthBytes < length) return false;
    frame = std::string_view(start + kLengthBytes, length);
    begin_ += kLengthBytes + length;
    return true;
}

std::string& OutQueue::select_chunk(size_t bytes) {
    if (chunks_.empty() || chunks_.back().shared ||
        chunks_.back().owned.size() + bytes > kChunkBytes)
        chunks_.emplace_back();
    return chunks_.back().owned;
}

void OutQueue::append(std::string_view bytes) {
    if (!bytes.empty()) select_chunk(bytes.size()) += bytes;
}

bool OutQueue::has_room(size_t payload) const {
    const size_t size = kLengthBytes + payload;
    return payload <= UINT32_MAX && size <= max_bytes_ && bytes() <= max_bytes_ - size;
}

bool OutQueue::push_message(uint32_t field, const google::protobuf::MessageLite& message) {
    const size_t body = message.ByteSizeLong();
    const size_t payload = wire::varint_size(field << 3) + wire::varint_size(body) + body;
    if (!has_room(payload)) return false;
    const size_t size = kLengthBytes + payload;
    std::string& chunk = select_chunk(size);
    chunk.resize(chunk.size() + size);
    char* const frame = chunk.data() + chunk.size() - size;
    frame_length(payload).copy(frame, kLengthBytes);
    wire::FieldWriter(frame + kLengthBytes).add_message(field, message, body);
    pushed_bytes_ += size;
    return true;
}

// Queues the length prefix and `head` of a frame. Returns false if the complete frame does not fit.
bool OutQueue::push_header(std::string_view head, size_t body) {
    const size_t payload = head.size() + body;
    if (!has_room(payload)) return false;
    append(frame_length(payload));
    append(head);
    pushed_bytes_ += kLengthBytes + payload;
    return true;
}

bool OutQueue::push(std::string_view head, std::string body) {
    if (!push_header(head, body.size())) return false;
    if (body.size() <= kMaxCopiedBodyBytes)
        append(body);
    else
        chunks_.push_back({std::move(body), nullptr});
    return true;
}

bool OutQueue::push(std::string_view head, const std::shared_ptr<const std::string>& body) {
    if (!push_header(head, body->size())) return false;
    if (body->size() <= kMaxCopiedBodyBytes)
        append(*body);
    else
        chunks_.push_back({{}, body});
    return true;
}

bool OutQueue::push(Lane lane, std::string_view head, std::string body) {
    LaneState& state = lanes_[size_t(lane)];
    if (state.held.empty() && state.has_room(kLengthBytes + head.size() + body.size()))
        return push_in_current_turn(state, head, std::move(body));
    return hold(state, {std::string(head), std::make_shared<const std::string>(std::move(body))});
}

bool OutQueue::push(Lane lane, std::string_view head,
                    const std::shared_ptr<const std::string>& body) {
    LaneState& state = lanes_[size_t(lane)];
    if (state.held.empty() && state.has_room(kLengthBytes + head.size() + body->size()))
        return push_in_current_turn(state, head, body);
    return hold(state, {std::string(head), body});
}

template <typename Body>
bool OutQueue::push_in_current_turn(LaneState& lane, std::string_view head, Body&& body) {
    const uint64_t start = pushed_bytes_;
    if (!push(head, std::forward<Body>(body))) return false;
    lane.turn_bytes += size_t(pushed_bytes_ - start);
    lane.turn_end_offset = pushed_bytes_;
    return true;
}

// Holds a frame back for a later turn. Returns false if the queue is full.
bool OutQueue::hold(LaneState& lane, HeldFrame frame) {
    if (frame.size() > UINT32_MAX || bytes() + frame.memory() > max_bytes_) return false;
    held_bytes_ += frame.memory();
    lane.held.push_back(std::move(frame));
    return true;
}

// Starts the next turn of each lane whose current turn has been written, by moving held frames to
// the output. The output is therefore never empty while a frame is being held back.
void OutQueue::start_next_turns() {
    for (LaneState& lane : lanes_) {
        if (written_bytes_ < lane.turn_end_offset) continue;
        lane.turn_bytes = 0;
        for (; !lane.held.empty() && lane.has_room(lane.held.front().size());
             lane.held.pop_front()) {
            const HeldFrame& frame = lane.held.front();
            held_bytes_ -= frame.memory();
            // This cannot fail, because hold() reserved the space.
            push_in_current_turn(lane, frame.head, frame.body);
        }
    }
}

void OutQueue::consume(size_t bytes) {
    written_bytes_ += bytes;
    while (bytes > 0) {
        const size_t remaining = chunks_.front().bytes().size() - offset_;
        if (bytes < remaining) {
            offset_ += bytes;
            return;
        }
        bytes -= remaining;
        Chunk& chunk = chunks_.front();
        if (chunks_.size() == 1 && !chunk.shared && chunk.owned.capacity() <= kMaxIdleChunkBytes) {
            chunk.owned.clear();
        } else {
            chunks_.pop_front();
        }
        offset_ = 0;
    }
}

OutQueue::WriteResult OutQueue::write_to(int socket, size_t budget) {
    PlainSocket plain(socket);
    return write_to(plain, budget);
}

OutQueue::WriteResult OutQueue::write_to(Channel& channel, size_t budget) {
    for (size_t bytes_written = 0; !empty();) {
        if (bytes_written >= budget) return WriteResult::more;
        iovec buffers[kMaxIovecs];
        size_t count = 0;
        size_t size = 0;
        for (auto chunk = chunks_.begin();
             chunk != chunks_.end() && count < kMaxIovecs && size < budget - bytes_written;
             ++chunk) {
            const size_t skip = count == 0 ? offset_ : 0;
            const std::string& bytes = chunk->bytes();
            const size_t length = std::min(bytes.size() - skip, budget - bytes_written - size);
            buffers[count++] = {const_cast<char*>(bytes.data()) + skip, length};
            size += length;
        }
        const ssize_t n = channel.send(buffers, count);
        if (n < 0) {
            if (errno == EINTR) continue;
            return errno == EAGAIN || errno == EWOULDBLOCK ? WriteResult::more
                                                           : WriteResult::failed;
        }
        consume(size_t(n));
        start_next_turns();
        bytes_written += size_t(n);
    }
    return WriteResult::drained;
}

}  // namespace assent::net
