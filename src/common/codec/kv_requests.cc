#include "common/codec/kv_requests.h"

#include <fmt/format.h>

#include <climits>

#include "common/codec/field_writer.h"
#include "common/codec/scan.h"
#include "proto/kv.pb.h"

namespace assent::kv {

namespace {

Error invalid_reply(const char* expected) {
    return Error{fmt::format(
        "cannot decode the daemon's reply as {} of the kv application. Check that the group runs "
        "the kv application and that this program is not older than the daemon",
        expected)};
}

template <typename Message> bool parse(std::string_view bytes, Message& message) {
    return bytes.size() <= INT_MAX && message.ParseFromArray(bytes.data(), int(bytes.size()));
}

// Returns a message whose only field, `field`, is a KvPut or a KvGet. It is encoded directly,
// because the generated classes would need four more allocations.
std::string encode_operation(uint32_t field, std::string_view key, std::string_view value) {
    static_assert(int(pb::KvPut::kKeyFieldNumber) == int(pb::KvGet::kKeyFieldNumber));
    const auto measure = [](std::string_view bytes) {
        return bytes.empty() ? 0 : 1 + wire::varint_size(bytes.size()) + bytes.size();
    };
    const size_t size = measure(key) + measure(value);
    std::string out(1 + wire::varint_size(size) + size, '\0');
    wire::FieldWriter writer(out.data());
    writer.add_length(field, size);
    writer.add_bytes(pb::KvPut::kKeyFieldNumber, key);
    writer.add_bytes(pb::KvPut::kValueFieldNumber, value);
    return out;
}

}  // namespace

std::string encode_put(std::string_view key, std::string_view value) {
    return encode_operation(pb::KvWrite::kPutFieldNumber, key, value);
}

std::string encode_del(std::string_view key) {
    pb::KvWrite write;
    write.mutable_del()->set_key(key.data(), key.size());
    return write.SerializeAsString();
}

std::string encode_cas(std::string_view key, std::optional<std::string_view> old_value,
                       std::optional<std::string_view> new_value) {
    pb::KvWrite write;
    pb::KvCas& cas = *write.mutable_cas();
    cas.set_key(key.data(), key.size());
    if (old_value) cas.set_old_value(old_value->data(), old_value->size());
    if (new_value) cas.set_new_value(new_value->data(), new_value->size());
    return write.SerializeAsString();
}

std::string encode_get(std::string_view key) {
    return encode_operation(pb::KvQuery::kGetFieldNumber, key, {});
}

std::string encode_scan(std::string_view prefix, uint32_t limit,
                        std::optional<std::string_view> start_after,
                        std::optional<uint64_t> scan_id) {
    pb::KvQuery query;
    pb::KvScan& scan = *query.mutable_scan();
    scan.set_prefix(prefix.data(), prefix.size());
    scan.set_limit(limit);
    if (start_after) scan.set_start_after(start_after->data(), start_after->size());
    if (scan_id) scan.set_scan(*scan_id);
    return query.SerializeAsString();
}

Result<WriteResult> decode_result(std::string_view result) {
    pb::KvResult parsed;
    if (!parse(result, parsed)) return invalid_reply("a result");
    WriteResult out;
    switch (parsed.status()) {
        case pb::KV_OK: return out;
        case pb::KV_COMPARE_FAILED:
            out.done = false;
            if (parsed.has_current()) out.current = std::move(*parsed.mutable_current());
            return out;
        default: return invalid_reply("a result");
    }
}

Result<GetAnswer> decode_get(std::string_view answer) {
    pb::KvAnswer parsed;
    if (!parse(answer, parsed)) return invalid_reply("an answer");
    GetAnswer out;
    out.index = Index(parsed.index());
    switch (parsed.status()) {
        case pb::KV_OK: out.value = std::move(*parsed.mutable_value()); return out;
        case pb::KV_NOT_FOUND: return out;
        default: return invalid_reply("an answer");
    }
}

Result<ScanAnswer> decode_scan(std::string_view answer) {
    pb::KvAnswer parsed;
    if (!parse(answer, parsed)) return invalid_reply("an answer");
    if (parsed.status() != pb::KV_OK && parsed.status() != pb::KV_SCAN_EXPIRED)
        return invalid_reply("an answer");
    ScanAnswer out;
    out.is_expired = parsed.status() == pb::KV_SCAN_EXPIRED;
    out.scan = parsed.scan();
    out.index = Index(parsed.index());
    out.has_more = parsed.more();
    out.entries.reserve(size_t(parsed.entries_size()));
    for (pb::KvItem& pair : *parsed.mutable_entries()) {
        out.entries.emplace_back(std::move(*pair.mutable_key()), std::move(*pair.mutable_value()));
    }
    return out;
}

}  // namespace assent::kv
