// The records of a saved backlog. See doc/reference/snapshot-format.md.
#pragma once

#include <google/protobuf/message_lite.h>

#include <optional>
#include <string>
#include <string_view>

namespace assent::wire {

constexpr size_t kBacklogLengthBytes = 4;
constexpr size_t kMaxBacklogRecordBytes = 8 << 20;

// Returns the record that contains the serialized `message`.
inline std::string encode_backlog_record(const std::string& message) {
    std::string record;
    for (size_t i = 0; i < kBacklogLengthBytes; ++i) record += char(message.size() >> 8 * i);
    return record + message;
}

// Parses the first record of `bytes` into `message`, and returns the size of that record. Returns 0
// if the record is incomplete, and nothing if it is invalid.
inline std::optional<size_t> decode_backlog_record(std::string_view bytes,
                                                   google::protobuf::MessageLite& message) {
    if (bytes.size() < kBacklogLengthBytes) return 0;
    size_t length = 0;
    for (size_t i = 0; i < kBacklogLengthBytes; ++i) length |= size_t(uint8_t(bytes[i])) << 8 * i;
    if (length > kMaxBacklogRecordBytes) return std::nullopt;
    if (bytes.size() < kBacklogLengthBytes + length) return 0;
    if (!message.ParseFromArray(bytes.data() + kBacklogLengthBytes, int(length)))
        return std::nullopt;
    return kBacklogLengthBytes + length;
}

}  // namespace assent::wire
