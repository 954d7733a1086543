// Encodes the fields of a protobuf message directly, for the few messages that are written for
// every request. As in proto3, a number that is 0 is omitted.
#pragma once

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/message_lite.h>

#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>

namespace assent::wire {

// Writes into a buffer that the caller owns. The buffer needs kMaxFieldBytes for each field, in
// addition to the contents of its strings and messages.
class FieldWriter {
  public:
    // The maximum size of a tag, followed by a number or a length.
    static constexpr size_t kMaxFieldBytes = 12;

    explicit FieldWriter(char* buffer) : end_(reinterpret_cast<uint8_t*>(buffer)) {}

    void add_varint(uint32_t field, uint64_t value) {
        if (value) add_prefix(field << 3, value);
    }
    void add_fixed64(uint32_t field, uint64_t value) {
        if (!value) return;
        end_ = Output::WriteVarint32ToArray(field << 3 | 1, end_);
        end_ = Output::WriteLittleEndian64ToArray(value, end_);
    }
    // Begins a string or message, whose `size` bytes must follow.
    void add_length(uint32_t field, size_t size) { add_prefix(field << 3 | 2, size); }
    void add_bytes(uint32_t field, std::string_view value) {
        if (value.empty()) return;
        add_length(field, value.size());
        std::memcpy(end_, value.data(), value.size());
        end_ += value.size();
    }
    // `size` must be the result of the last call of message.ByteSizeLong().
    void add_message(uint32_t field, const google::protobuf::MessageLite& message, size_t size) {
        add_length(field, size);
        end_ = message.SerializeWithCachedSizesToArray(end_);
    }
    // Returns the position after the last field.
    char* end() const { return reinterpret_cast<char*>(end_); }

  private:
    using Output = google::protobuf::io::CodedOutputStream;

    void add_prefix(uint32_t tag, uint64_t number) {
        end_ = Output::WriteVarint64ToArray(number, Output::WriteVarint32ToArray(tag, end_));
    }

    uint8_t* end_;
};

// Appends `message` to `out` as the field `field` of another message.
inline void append_message(uint32_t field, const google::protobuf::MessageLite& message,
                           std::string& out) {
    const size_t size = message.ByteSizeLong(), offset = out.size();
    out.resize(offset + FieldWriter::kMaxFieldBytes + size);
    FieldWriter writer(out.data() + offset);
    writer.add_message(field, message, size);
    out.resize(size_t(writer.end() - out.data()));
}

}  // namespace assent::wire
