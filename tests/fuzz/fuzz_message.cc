// Fuzzes the decoder for messages from other nodes. Each input is tried unchanged, with a valid
// checksum, which the fuzzer could not find, and also with the current protocol version, so that
// the corpus outlives a version change. Every decoded message must survive an encoding round trip.
#include "common/base/crc32c.h"
#include "consensus/core/assert.h"
#include "consensus/wire/message_codec.h"
#include "heap_bound.h"
#include "input.h"
#include "proto/peer.pb.h"
#include "same.h"

namespace {

using namespace assent;

// A 4-byte encoded entry expands to an object of a few hundred bytes.
constexpr size_t kHeapPerByte = 128;

void try_decode(std::string_view bytes) {
    const auto decoded = [bytes] {
        const fuzz::HeapBound bound((16u << 10) + kHeapPerByte * bytes.size(),
                                    fuzz::HeapBound::Blocks::small);
        return wire::decode_message(bytes);
    }();
    if (!decoded) {
        ASSENT_ASSERT(!decoded.error().empty() && decoded.error().size() < 256);
        return;
    }
    const auto again = wire::decode_message(
        wire::encode_message(decoded->group, decoded->header, decoded->message));
    ASSENT_ASSERT(again && again->group == decoded->group);
    ASSENT_ASSERT(fuzz::is_equal(again->header, decoded->header) &&
                  fuzz::is_equal(again->message, decoded->message));
    ASSENT_ASSERT(message_name(decoded->message) != std::string());
}

void try_decode_with_checksum(const std::string& body) {
    std::string message = "ASN1";
    fuzz::put_number(crc32c(body), 4, message);
    try_decode(message + body);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    const std::string_view bytes(reinterpret_cast<const char*>(data), size);
    try_decode(bytes);
    try_decode_with_checksum(std::string(bytes));
    // Protobuf merges concatenated messages, and the last value of a field wins.
    pb::Envelope version;
    version.mutable_header()->set_version(kProtocolMax);
    try_decode_with_checksum(std::string(bytes) + version.SerializeAsString());
    return 0;
}
