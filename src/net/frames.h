// Frames on a byte stream: a little-endian u32 length and as many bytes. No loop and no thread in here.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <list>
#include <memory>
#include <string>
#include <string_view>

#include "net/channel.h"

namespace assent::net {

constexpr size_t kLengthBytes = 4;

// Four bytes, little-endian.
std::string u32_bytes(uint32_t value);
// Those before a frame of `size`.
inline std::string frame_length(size_t size) { return u32_bytes(uint32_t(size)); }

// Takes a stream apart. Memory grows with what has come, never with what a length promises.
class FrameReader {
  public:
    // Frames longer than `max_frame` break the stream.
    explicit FrameReader(size_t max_frame) : max_frame_(max_frame) {}

    enum class Input { open, ended, failed };  // failed: errno tells
    // Reads until there is nothing more, or about `budget` bytes have come.
    Input read_from(Channel& channel, size_t budget);
    Input read_from(int socket, size_t budget);
    void feed(std::string_view bytes);

    // The next whole frame, without its length; it stays valid until the next read_from or feed. False: none yet, or broken.
    bool next(std::string_view& frame);
    void set_max_frame(size_t max_frame) { max_frame_ = max_frame; }
    // next() has something to say.
    bool has_next() const;
    // Forgets what has been read.
    void discard() { begin_ = end_ = 0; }
    // A length above the limit has come: nothing after it can be told apart any more.
    bool broken() const { return broken_; }
    // Bytes of frames not yet handed out.
    size_t pending() const { return end_ - begin_; }

  private:
    char* room(size_t least);
    void release_if_idle();

    size_t max_frame_;
    std::unique_ptr<char[]> buffer_;
    size_t capacity_ = 0;
    size_t begin_ = 0;
    size_t end_ = 0;
    bool broken_ = false;
};

// Frames of one lane keep their order. A backlog in one lane delays the frames of another lane by at
// most one turn; see OutQueue.
enum class Lane : uint8_t { replication, requests };

// The frames that wait to be written. Small frames share a chunk; large bodies are moved in, not
// copied.
//
// A lane adds frames to the output up to its quota, or one frame if that is larger. Its later frames
// are held back until those are written. Frames without a lane are never held back.
class OutQueue {
  public:
    explicit OutQueue(size_t max_bytes) : max_bytes_(max_bytes) {}

    // Queues one frame made of `head` and `body`, its length before it. False: full, and nothing was taken.
    bool push(std::string_view head, std::string body);
    // As above; many queues may hold the same body.
    bool push(std::string_view head, const std::shared_ptr<const std::string>& body);

    // As the two above, but in a lane.
    bool push(Lane lane, std::string_view head, std::string body);
    bool push(Lane lane, std::string_view head, const std::shared_ptr<const std::string>& body);

    enum class Output { drained, more, failed };  // failed: errno tells
    // Writes until no more is taken, or about `budget` bytes are gone.
    Output write_to(Channel& channel, size_t budget);
    Output write_to(int socket, size_t budget);

    bool empty() const { return pushed_ == written_; }
    size_t bytes() const { return size_t(pushed_ - written_) + held_bytes_; }
    // The total bytes added to the output and handed to the kernel. A frame without a lane has been
    // written once written() reaches the value that pushed() had after the frame was queued.
    uint64_t pushed() const { return pushed_; }
    uint64_t written() const { return written_; }

  private:
    struct Chunk {
        std::string own;
        std::shared_ptr<const std::string> shared;  // if it is there, `own` is empty
        const std::string& bytes() const { return shared ? *shared : own; }
    };
    struct HeldFrame {
        std::string head;
        std::shared_ptr<const std::string> body;
        size_t size() const { return kLengthBytes + head.size() + body->size(); }
        size_t memory() const { return size() + sizeof(HeldFrame) + sizeof(std::string); }
    };
    struct LaneState {
        size_t quota = 0;
        size_t turn_bytes = 0;  // added to the output in the current turn
        uint64_t turn_end = 0;  // pushed() after the last of those bytes
        std::list<HeldFrame> held{};
        bool has_room(size_t size) const { return turn_bytes == 0 || turn_bytes + size <= quota; }
    };
    // Replication has the larger share, because every write waits for it.
    static constexpr size_t kReplicationQuota = 1 << 20;
    static constexpr size_t kRequestsQuota = 256 << 10;

    template <typename Body> bool push_in_turn(LaneState& lane, std::string_view head, Body&& body);
    bool hold(LaneState& lane, HeldFrame frame);
    void start_next_turns();
    bool begin(std::string_view head, size_t body);
    void append(std::string_view bytes);
    void consume(size_t bytes);

    size_t max_bytes_;
    std::deque<Chunk> chunks_;
    size_t offset_ = 0;  // into the first chunk
    uint64_t pushed_ = 0;
    uint64_t written_ = 0;
    std::array<LaneState, 2> lanes_{{{kReplicationQuota}, {kRequestsQuota}}};  // indexed by Lane
    size_t held_bytes_ = 0;
};

}  // namespace assent::net
