// Fuzzes the decoders of the kv application. If the strict decoder accepts an input, protobuf must
// decode it to the same value, and our encoder must be able to encode it again.
#include "common/codec/kv_requests.h"
#include "common/codec/kv_write.h"
#include "heap_bound.h"
#include "proto/kv.pb.h"

namespace {

using namespace assent;

void same(bool present, const std::string& value, std::optional<std::string_view> read) {
    ASSENT_ASSERT(present == read.has_value());
    ASSENT_ASSERT(!present || value == *read);
}

void check_parsed(const kv::Write& write, const pb::KvWrite& parsed) {
    switch (write.kind) {
        case kv::WriteKind::put:
            ASSENT_ASSERT(parsed.has_put() && parsed.put().key() == write.key);
            return same(true, parsed.put().value(), write.value);
        case kv::WriteKind::del:
            ASSENT_ASSERT(parsed.has_del() && parsed.del().key() == write.key);
            return;
        case kv::WriteKind::cas:
            ASSENT_ASSERT(parsed.has_cas() && parsed.cas().key() == write.key);
            same(parsed.cas().has_old_value(), parsed.cas().old_value(), write.old_value);
            return same(parsed.cas().has_new_value(), parsed.cas().new_value(), write.value);
        default: ASSENT_ASSERT(int(parsed.op_case()) == int(write.kind) + 1);
    }
}

std::string encoded(const kv::Write& write) {
    switch (write.kind) {
        case kv::WriteKind::put: return kv::encode_put(write.key, *write.value);
        case kv::WriteKind::del: return kv::encode_del(write.key);
        case kv::WriteKind::cas: break; return write.parsed->SerializeAsString();
        default:
            return kv::redact_secrets(write.parsed->SerializeAsString(),
                                      [](uint64_t secret) { return secret; })
                .value();
    }
    return kv::encode_cas(write.key, write.old_value, write.value);
}

void check_write(std::string_view bytes) {
    const auto write = kv::decode_write(bytes);
    if (!write) {
        ASSENT_ASSERT(!write.error().empty());
        return;
    }
    ASSENT_ASSERT(write->parsed || kv::validate_key(write->key));
    pb::KvWrite parsed;
    ASSENT_ASSERT(parsed.ParseFromArray(bytes.data(), int(bytes.size())));
    check_parsed(*write, parsed);
    const std::string reencoded = encoded(*write);
    const auto reread = kv::decode_write(reencoded);
    ASSENT_ASSERT(reread && reread->kind == write->kind && reread->key == write->key);
    ASSENT_ASSERT(reread->value == write->value && reread->old_value == write->old_value);
}

// Decodes the input as each kind of reply. The heap limit is generous because a 2-byte key-value
// pair is decoded into two strings, which are then copied.
void check_replies(std::string_view bytes) {
    const fuzz::HeapBound bound((16u << 10) + 128 * bytes.size(), fuzz::HeapBound::Blocks::small);
    const auto result = kv::decode_result(bytes);
    ASSENT_ASSERT(!result || result->done || !result->current ||
                  result->current->size() <= bytes.size());
    const auto get_result = kv::decode_get(bytes);
    ASSENT_ASSERT(!get_result || !get_result->value || get_result->value->size() <= bytes.size());
    const auto scanned = kv::decode_scan(bytes);
    ASSENT_ASSERT(!scanned || scanned->entries.size() <= bytes.size());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    const std::string_view bytes(reinterpret_cast<const char*>(data), size);
    check_write(bytes);
    check_replies(bytes);
    return 0;
}
