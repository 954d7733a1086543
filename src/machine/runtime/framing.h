// The framing of a checkpoint. See doc/reference/machine-format.md.
#pragma once

#include <endian.h>
#include <google/protobuf/message_lite.h>

#include <climits>
#include <cstring>
#include <string>
#include <string_view>

#include "machine/runtime/fatal_error.h"
#include "proto/machine.pb.h"

namespace assent::machine {

constexpr std::string_view kCheckpointMagic = "ASSENTCP";
constexpr size_t kChecksumBytes = 8;

// Returns `value` as 8 little-endian bytes.
inline std::string encode_u64(uint64_t value) {
    value = htole64(value);
    return {reinterpret_cast<const char*>(&value), sizeof value};
}

// Reads 8 little-endian bytes.
inline uint64_t decode_u64(const char* bytes) {
    uint64_t value;
    std::memcpy(&value, bytes, sizeof value);
    return le64toh(value);
}

// Returns the length of the encoded `message`, followed by the message. Throws FatalError if the
// message exceeds protobuf's limit.
inline std::string frame_message(const google::protobuf::MessageLite& message) {
    std::string bytes = encode_u64(message.ByteSizeLong());
    if (!message.AppendToString(&bytes)) throw FatalError("the timers exceed the maximum of 2 GiB");
    return bytes;
}

// Parses the output of frame_message() at the start of `bytes`, and removes it from `bytes`.
// Returns false if it is malformed.
inline bool take_message(std::string_view& bytes, google::protobuf::MessageLite& message) {
    if (bytes.size() < sizeof(uint64_t)) return false;
    const uint64_t length = decode_u64(bytes.data());
    bytes.remove_prefix(sizeof length);
    if (length > bytes.size() || length > INT_MAX) return false;
    const bool is_valid = message.ParseFromArray(bytes.data(), int(length));
    bytes.remove_prefix(length);
    return is_valid;
}

// Like take_message(), for the magic number and the header with which a checkpoint starts.
inline bool take_checkpoint_header(std::string_view& bytes, pb::CheckpointHeader& header) {
    if (!bytes.starts_with(kCheckpointMagic)) return false;
    bytes.remove_prefix(kCheckpointMagic.size());
    return take_message(bytes, header);
}

}  // namespace assent::machine
