// Framing for byte streams. A frame is a little-endian 32-bit length followed by that many bytes.
// These classes use neither an event loop nor threads.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <list>
#include <memory>
#include <string>
#include <string_view>

#include "common/net/channel.h"

namespace google::protobuf {
class MessageLite;
}

namespace assent::net {

constexpr size_t kLengthBytes = 4;

// Encodes `value` as four little-endian bytes.
std::string encode_u32(uint32_t value);
// Returns the length prefix for a frame of `size` bytes.
inline std::string frame_length(size_t size) { return encode_u32(uint32_t(size)); }

// Splits a byte stream into frames. The buffer grows only with the bytes received, so a forged
// length cannot cause a large allocation.
class FrameReader {
  public:
    // A frame that is longer than `max_frame` bytes puts the reader into the broken state.
    explicit FrameReader(size_t max_frame) : max_frame_(max_frame) {}

    // The result of read_from(). After `failed`, errno describes the error.
    enum class ReadResult { open, ended, failed };
    // Reads until no more input is available or `budget` bytes have been read.
    ReadResult read_from(Channel& channel, size_t budget);
    ReadResult read_from(int socket, size_t budget);
    void feed(std::string_view bytes);

    // Sets `frame` to the payload of the next complete frame, which stays valid until the next call
    // of read_from() or feed(). Returns false if no frame is complete or the reader is broken.
    bool next(std::string_view& frame);
    void set_max_frame(size_t max_frame) { max_frame_ = max_frame; }
    // Returns whether next() would return a frame or detect an oversized frame.
    bool has_next() const;
    // Discards all buffered input.
    void discard() { begin_ = end_ = 0; }
    // Returns whether a length prefix exceeded the maximum frame size. No further frames can be
    // read after that.
    bool is_broken() const { return is_broken_; }
    // Returns the number of buffered bytes that next() has not returned yet.
    size_t buffered_bytes() const { return end_ - begin_; }

  private:
    char* reserve(size_t min_bytes);
    void release_if_idle();

    size_t max_frame_;
    std::unique_ptr<char[]> buffer_;
    size_t capacity_ = 0;
    size_t begin_ = 0;
    size_t end_ = 0;
    bool is_broken_ = false;
};

// Frames in the same lane stay in order. A backlog in one lane delays the frames of another lane by
// at most one turn; see OutQueue.
enum class Lane : uint8_t { replication, requests };

// The frames that are waiting to be written. Small frames share a chunk. Large bodies are moved
// into the queue instead of being copied.
//
// In each turn, a lane adds frames to the output until it reaches its quota, but always at least
// one frame. Its remaining frames are held back until that turn has been written. Frames without a
// lane are never held back.
class OutQueue {
  public:
    explicit OutQueue(size_t max_bytes) : max_bytes_(max_bytes) {}

    // Queues one frame that consists of `head` followed by `body`. Returns false and queues nothing
    // if the queue is full.
    bool push(std::string_view head, std::string body);
    // Queues one frame with a body that several queues may share. Returns false if the queue is
    // full.
    bool push(std::string_view head, const std::shared_ptr<const std::string>& body);

    // Queues a ClientFrame or ServerFrame whose only field has the number `field` and contains
    // `message`, which is serialized directly into the queue. Returns false if the queue is full.
    bool push_message(uint32_t field, const google::protobuf::MessageLite& message);

    // Queues one frame in `lane`. Returns false if the queue is full.
    bool push(Lane lane, std::string_view head, std::string body);
    bool push(Lane lane, std::string_view head, const std::shared_ptr<const std::string>& body);

    // The result of write_to(). After `failed`, errno describes the error.
    enum class WriteResult { drained, more, failed };
    // Writes until the queue is empty, the channel would block, or `budget` bytes have been
    // written.
    WriteResult write_to(Channel& channel, size_t budget);
    WriteResult write_to(int socket, size_t budget);

    bool empty() const { return pushed_bytes_ == written_bytes_; }
    size_t bytes() const { return size_t(pushed_bytes_ - written_bytes_) + held_bytes_; }
    // pushed() returns the total number of bytes added to the output, and written() the total
    // number passed to the kernel. A frame without a lane has been written once written() reaches
    // the value that pushed() had right after the frame was queued.
    uint64_t pushed() const { return pushed_bytes_; }
    uint64_t written() const { return written_bytes_; }

  private:
    struct Chunk {
        std::string owned;
        // If this is set, `owned` is empty.
        std::shared_ptr<const std::string> shared;
        const std::string& bytes() const { return shared ? *shared : owned; }
    };
    struct HeldFrame {
        std::string head;
        std::shared_ptr<const std::string> body;
        size_t size() const { return kLengthBytes + head.size() + body->size(); }
        size_t memory() const { return size() + sizeof(HeldFrame) + sizeof(std::string); }
    };
    struct LaneState {
        size_t quota = 0;
        // The bytes added to the output in the current turn.
        size_t turn_bytes = 0;
        // The value of pushed() after the last frame of the current turn.
        uint64_t turn_end_offset = 0;
        std::list<HeldFrame> held{};
        bool has_room(size_t size) const { return turn_bytes == 0 || turn_bytes + size <= quota; }
    };
    // Replication gets the larger quota, because every write has to wait for replication.
    static constexpr size_t kReplicationQuota = 1 << 20;
    static constexpr size_t kRequestsQuota = 256 << 10;

    template <typename Body>
    bool push_in_current_turn(LaneState& lane, std::string_view head, Body&& body);
    bool hold(LaneState& lane, HeldFrame frame);
    void start_next_turns();
    bool has_room(size_t payload) const;
    bool push_header(std::string_view head, size_t body);
    // Returns the chunk to which `bytes` further bytes are to be appended.
    std::string& select_chunk(size_t bytes);
    void append(std::string_view bytes);
    void consume(size_t bytes);

    size_t max_bytes_;
    std::deque<Chunk> chunks_;
    // The number of bytes of the first chunk that have been written.
    size_t offset_ = 0;
    uint64_t pushed_bytes_ = 0;
    uint64_t written_bytes_ = 0;
    std::array<LaneState, 2> lanes_{{{kReplicationQuota}, {kRequestsQuota}}};  // indexed by Lane
    size_t held_bytes_ = 0;
};

}  // namespace assent::net
