// Writes and reads single MessagePack items. This file is not part of the public interface.
#ifndef ASSENT_DETAIL_WIRE_HPP
#define ASSENT_DETAIL_WIRE_HPP

#include <assent/machine.h>

#ifndef MSGPACK_NO_BOOST
#define MSGPACK_NO_BOOST
#endif
#include <msgpack/pack.hpp>

#include <bit>
#include <cstdint>
#include <cstring>
#include <stdexcept>
#include <string>
#include <string_view>

namespace assent::detail {

// The maximum nesting of arrays and maps. It bounds the recursion of the decoder. The encoder has
// the same limit, so that it never produces a checkpoint that cannot be loaded.
inline constexpr int kMaxDepth = 200;

class EncodingError : public std::runtime_error {
  public:
    using std::runtime_error::runtime_error;

    // Throws a copy of this error whose message starts with `place`.
    [[noreturn]] void throw_within(const std::string& place) const {
        throw EncodingError(place + ": " + what());
    }
};

// Counts one level of nesting for as long as it exists.
class Nesting {
  public:
    explicit Nesting(int& depth) : depth_(depth) {
        if (depth >= kMaxDepth) throw EncodingError("the value is nested too deeply");
        ++depth_;
    }
    Nesting(const Nesting&) = delete;
    ~Nesting() { --depth_; }

  private:
    int& depth_;
};

// Returns whether `text` is well-formed UTF-8 (RFC 3629).
inline bool is_utf8(std::string_view text) {
    const auto* next = reinterpret_cast<const unsigned char*>(text.data());
    const auto* const end = next + text.size();
    while (next != end) {
        if (uint64_t word; end - next >= 8) {
            std::memcpy(&word, next, 8);
            if ((word & 0x8080808080808080) == 0) {
                next += 8;
                continue;
            }
        }
        const unsigned first = *next++;
        if (first < 0x80) continue;
        const int following = first < 0xe0 ? 1 : first < 0xf0 ? 2 : 3;
        if (first < 0xc2 || first > 0xf4 || end - next < following) return false;
        uint32_t code = first & (0x3fu >> following);
        for (int i = 0; i < following; ++i, ++next) {
            if ((*next & 0xc0) != 0x80) return false;
            code = code << 6 | (*next & 0x3fu);
        }
        const bool is_overlong = code < (following == 1   ? 0x80u
                                         : following == 2 ? 0x800u
                                                          : 0x10000u);
        if (is_overlong || code > 0x10ffff || (code >= 0xd800 && code < 0xe000)) return false;
    }
    return true;
}

// Collects encoded items. With an output, the writer passes them on in pieces, so that it never
// holds a large state in memory.
class Writer {
  public:
    Writer() = default;
    explicit Writer(assent_output_t* output) : output_(output), write_(&assent_output_write) {}

    void write_nil() { packer().pack_nil(); }
    void write_bool(bool value) {
        if (value) {
            packer().pack_true();
        } else {
            packer().pack_false();
        }
    }
    void write_signed(int64_t value) { packer().pack_int64(value); }
    void write_unsigned(uint64_t value) { packer().pack_uint64(value); }
    // The packer is not used here, because some of its versions write whole numbers as integers,
    // which changes their type for other languages and loses the sign of -0.0. All NaNs have one
    // encoding, because their bits depend on the CPU and the compiler.
    void write_double(double value) {
        const uint64_t bits = value != value ? 0x7ff8000000000000 : std::bit_cast<uint64_t>(value);
        char item[9] = {'\xcb'};
        for (int i = 0; i < 8; ++i) item[8 - i] = static_cast<char>(bits >> (8 * i));
        write(item, sizeof item);
    }
    // Text that is not UTF-8 is written as bytes, because other languages reject such a string.
    void write_string(std::string_view text) {
        if (!is_utf8(text)) return write_bytes(text);
        packer().pack_str(checked_size(text.size()));
        write(text.data(), text.size());
    }
    void write_bytes(std::string_view bytes) {
        packer().pack_bin(checked_size(bytes.size()));
        write(bytes.data(), bytes.size());
    }
    void begin_array(size_t size) { packer().pack_array(checked_size(size)); }
    void begin_map(size_t size) { packer().pack_map(checked_size(size)); }

    // Appends bytes that are already encoded.
    void write(const char* data, size_t length) {
        if (output_ && buffer_.size() + length > kPieceBytes) {
            flush();
            if (length > kPieceBytes) return write_(output_, data, length);
        }
        buffer_.append(data, length);
    }
    void flush() {
        write_(output_, buffer_.data(), buffer_.size());
        buffer_.clear();
    }
    std::string& buffer() { return buffer_; }

    int depth = 0;
    bool rejects_unknown_enumerators = false;

  private:
    static constexpr size_t kPieceBytes = 64 * 1024;

    msgpack::packer<Writer> packer() { return msgpack::packer<Writer>(*this); }
    static uint32_t checked_size(size_t size) {
        if (size > UINT32_MAX)
            throw EncodingError("a string or container has 2^32 or more elements");
        return static_cast<uint32_t>(size);
    }

    assent_output_t* output_ = nullptr;
    // A program that never passes an output need not link with libassent.
    decltype(&assent_output_write) write_ = nullptr;
    std::string buffer_;
};

// A scalar, or the header of an array or map.
struct Item {
    enum Type {
        kNil,
        kBool,
        kUnsigned,
        kNegative,
        kFloat,
        kString,
        kBytes,
        kArray,
        kMap,
        kExtension
    };

    Type type = kNil;
    // The value of a boolean or an integer (in two's complement), the bits of a double, or the
    // number of elements of an array or map.
    uint64_t number = 0;
    // The contents of a string, of bytes or of an extension. They are part of the input.
    std::string_view bytes{};

    [[noreturn]] void throw_mismatch(const std::string& expected) const {
        constexpr const char* kNames[] = {"nil",
                                          "a boolean",
                                          "an integer",
                                          "a negative integer",
                                          "a floating-point number",
                                          "a string",
                                          "bytes",
                                          "an array",
                                          "a map",
                                          "an extension type"};
        throw EncodingError("expected " + expected + ", but got " + kNames[type]);
    }
};

// Reads items from untrusted input. The parser of msgpack-cxx is not used, because it either builds
// a tree of the whole input or drives a visitor, and neither can fill a typed object in place.
class Reader {
  public:
    explicit Reader(std::string_view input) : rest_(input) {}

    // The input that has not been read yet.
    std::string_view rest() const { return rest_; }

    // Reads the next item. The size of an array or map is at most the size of the remaining input.
    Item read() {
        const auto tag = static_cast<unsigned>(take_number(1));
        if (tag < 0x80) return {Item::kUnsigned, tag};
        if (tag < 0x90) return container(Item::kMap, tag & 0x0f);
        if (tag < 0xa0) return container(Item::kArray, tag & 0x0f);
        if (tag < 0xc0) return {Item::kString, 0, take(tag & 0x1f)};
        if (tag == 0xc0) return {Item::kNil};
        if (tag == 0xc1) throw EncodingError("the input is not MessagePack");
        if (tag < 0xc4) return {Item::kBool, tag & 1};
        if (tag < 0xc7) return {Item::kBytes, 0, take(take_number(1u << (tag - 0xc4)))};
        if (tag < 0xca) return {Item::kExtension, 0, take(take_number(1u << (tag - 0xc7)) + 1)};
        if (tag == 0xca) {
            const double value = std::bit_cast<float>(static_cast<uint32_t>(take_number(4)));
            return {Item::kFloat, std::bit_cast<uint64_t>(value)};
        }
        if (tag == 0xcb) return {Item::kFloat, take_number(8)};
        if (tag < 0xd0) return {Item::kUnsigned, take_number(1u << (tag - 0xcc))};
        if (tag < 0xd4) return take_signed(1u << (tag - 0xd0));
        if (tag < 0xd9) return {Item::kExtension, 0, take((1u << (tag - 0xd4)) + 1)};
        if (tag < 0xdc) return {Item::kString, 0, take(take_number(1u << (tag - 0xd9)))};
        if (tag < 0xde) return container(Item::kArray, take_number(2u << (tag - 0xdc)));
        if (tag < 0xe0) return container(Item::kMap, take_number(2u << (tag - 0xde)));
        return {Item::kNegative, ~uint64_t{0xff} | tag};
    }

    // Reads the header of an array or a map, and returns the number of its elements.
    size_t read_size(Item::Type type) {
        const Item item = read();
        if (item.type != type) item.throw_mismatch(type == Item::kMap ? "a map" : "an array");
        return static_cast<size_t>(item.number);
    }

    std::string_view read_string() {
        const Item item = read();
        if (item.type != Item::kString && item.type != Item::kBytes)
            item.throw_mismatch("a string");
        return item.bytes;
    }

    Item::Type peek_type() const { return Reader(rest_).read().type; }

    // Skips one value with all of its elements, and returns its encoding.
    std::string_view skip() {
        const std::string_view start = rest_;
        for (uint64_t pending = 1; pending > 0; --pending) {
            const Item item = read();
            if (item.type == Item::kArray) pending += item.number;
            if (item.type == Item::kMap) pending += 2 * item.number;
            if (pending - 1 > rest_.size()) throw_truncated();
        }
        return start.substr(0, start.size() - rest_.size());
    }

    void require_end() const {
        if (!rest_.empty())
            throw EncodingError("the value is followed by " + std::to_string(rest_.size()) +
                                " more bytes");
    }

    int depth = 0;
    bool rejects_unknown_fields = false;
    bool rejects_unknown_enumerators = false;

  private:
    [[noreturn]] static void throw_truncated() { throw EncodingError("the input is truncated"); }

    std::string_view take(uint64_t length) {
        if (length > rest_.size()) throw_truncated();
        const std::string_view taken(rest_.data(), static_cast<size_t>(length));
        rest_.remove_prefix(taken.size());
        return taken;
    }
    uint64_t take_number(unsigned length) {
        uint64_t number = 0;
        for (const char byte : take(length)) number = number << 8 | static_cast<uint8_t>(byte);
        return number;
    }
    Item take_signed(unsigned length) {
        const unsigned unused_bits = 64 - 8 * length;
        const auto value = static_cast<int64_t>(take_number(length) << unused_bits) >> unused_bits;
        return {value < 0 ? Item::kNegative : Item::kUnsigned, static_cast<uint64_t>(value)};
    }
    Item container(Item::Type type, uint64_t size) const {
        if (size * (type == Item::kMap ? 2 : 1) > rest_.size()) throw_truncated();
        return {type, size};
    }

    std::string_view rest_;
};

}  // namespace assent::detail

#endif
