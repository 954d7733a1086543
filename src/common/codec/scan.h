// Iterates over the fields of an encoded protobuf message without parsing or copying their values.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace assent::wire {

// Appends a base-128 varint.
inline void put_varint(uint64_t value, std::string& out) {
    for (; value >= 0x80; value >>= 7) out.push_back(char(value | 0x80));
    out.push_back(char(value));
}

inline size_t varint_size(uint64_t value) {
    size_t size = 1;
    for (; value >= 0x80; value >>= 7) ++size;
    return size;
}

class Scanner {
  public:
    explicit Scanner(std::string_view bytes) : bytes_(bytes) {}

    // Advances to the next field. Returns false at the end of the input or on malformed input; ok()
    // distinguishes the two cases.
    bool next();
    bool ok() const { return ok_; }
    // These accessors return the current field's number, its offset in the input, whether it is
    // length-delimited and, if it is, its contents.
    uint32_t field() const { return field_; }
    size_t begin() const { return begin_; }
    bool is_length_delimited() const { return is_length_delimited_; }
    std::string_view value() const { return value_; }

  private:
    enum WireType : uint32_t {
        varint_type = 0,
        fixed64_type = 1,
        bytes_type = 2,
        fixed32_type = 5
    };

    // Reads a varint, with a fast path for the common single-byte case.
    bool read_varint(uint64_t& value) {
        if (offset_ == bytes_.size() || uint8_t(bytes_[offset_]) >= 0x80)
            return read_long_varint(value);
        value = uint8_t(bytes_[offset_++]);
        return true;
    }
    bool read_long_varint(uint64_t& value);
    bool skip(uint64_t size);
    bool fail() { return ok_ = false; }

    std::string_view bytes_;
    size_t offset_ = 0;
    bool ok_ = true;
    uint32_t field_ = 0;
    size_t begin_ = 0;
    bool is_length_delimited_ = false;
    std::string_view value_;
};

inline bool Scanner::read_long_varint(uint64_t& value) {
    value = 0;
    for (unsigned shift = 0; shift < 64; shift += 7) {
        if (offset_ == bytes_.size()) return fail();
        const auto byte = uint8_t(bytes_[offset_++]);
        value |= uint64_t(byte & 0x7f) << shift;
        if (byte < 0x80) return true;
    }
    return fail();
}

inline bool Scanner::skip(uint64_t size) {
    if (size > bytes_.size() - offset_) return fail();
    offset_ += size;
    return true;
}

inline bool Scanner::next() {
    if (!ok_ || offset_ == bytes_.size()) return false;
    begin_ = offset_;
    uint64_t tag = 0;
    if (!read_varint(tag)) return false;
    if (tag > UINT32_MAX || tag >> 3 == 0) return fail();
    field_ = uint32_t(tag) >> 3;
    const uint32_t type = tag & 7;
    is_length_delimited_ = type == bytes_type;
    uint64_t size = 0;
    switch (type) {
        case varint_type: return read_varint(size);
        case fixed64_type: return skip(8);
        case fixed32_type: return skip(4);
        case bytes_type:
            if (!read_varint(size) || !skip(size)) return false;
            value_ = bytes_.substr(offset_ - size, size);
            return true;
        // Group fields do not exist in proto3.
        default: return fail();
    }
}

// Returns the contents of the length-delimited field `field` if `message` has no other field.
inline std::optional<std::string_view> find_sole_field(std::string_view message, uint32_t field) {
    Scanner scanner(message);
    if (!scanner.next() || scanner.field() != field || !scanner.is_length_delimited()) return {};
    const std::string_view value = scanner.value();
    return value.end() == message.end() ? std::optional(value) : std::nullopt;
}

}  // namespace assent::wire
