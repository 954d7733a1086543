#include "common/codec/kv_write.h"

#include <fmt/format.h>

#include <array>

#include "common/codec/scan.h"
#include "proto/kv.pb.h"

namespace assent::kv {

namespace {

Error malformed(const char* detail) { return Error{fmt::format("invalid kv write: {}", detail)}; }

constexpr const char* kTruncated = "the data is truncated or damaged";
constexpr const char* kUnknownField = "it has a field that this version does not support";
constexpr const char* kDuplicateField = "it has a duplicate field";

// Decodes fields 1, 2 and 3, which have the protobuf type `bytes`, into `key`, `second` and
// `third`. A null pointer means that the operation has no such field.
Result<void> decode_fields(std::string_view body, std::string_view& key,
                           std::optional<std::string_view>* second,
                           std::optional<std::string_view>* third) {
    wire::Scanner scan(body);
    std::optional<std::string_view> found;
    std::optional<std::string_view>* fields[] = {&found, second, third};
    while (scan.next()) {
        if (scan.field() > 3 || !scan.is_length_delimited() || !fields[scan.field() - 1])
            return malformed(kUnknownField);
        std::optional<std::string_view>& field = *fields[scan.field() - 1];
        if (field) return malformed(kDuplicateField);
        field = scan.value();
    }
    if (!scan.ok()) return malformed(kTruncated);
    key = found.value_or(std::string_view());
    return {};
}

Result<void> decode_body(std::string_view body, Write& write) {
    switch (write.kind) {
        case WriteKind::put: {
            auto decoded = decode_fields(body, write.key, &write.value, nullptr);
            if (!write.value) write.value = std::string_view();
            return decoded;
        }
        case WriteKind::del: return decode_fields(body, write.key, nullptr, nullptr);
        case WriteKind::cas: return decode_fields(body, write.key, &write.old_value, &write.value);
        default: return malformed(kUnknownField);
    }
}

// Describes the fields of a message that this version supports, because protobuf silently accepts
// unknown fields.
struct MessageSchema {
    uint32_t last_field;
    // The schemas of nested messages, indexed by field number minus 1.
    std::array<const MessageSchema*, 8> nested{};
};
constexpr MessageSchema kOwnerSchema{4}, kOpSchema{5}, kRenewSchema{4}, kEndedLeaseSchema{2};
constexpr MessageSchema kOpenSchema{8, {nullptr, nullptr, nullptr, &kOwnerSchema}};
constexpr MessageSchema kTxnSchema{2, {&kOpSchema, &kOpenSchema}};
constexpr MessageSchema kEndSchema{2, {&kEndedLeaseSchema}};
constexpr MessageSchema kWriteSchema{7,
                                     {nullptr, nullptr, nullptr, &kTxnSchema, &kOpenSchema,
                                      &kRenewSchema, &kEndSchema}};

// Fails if `bytes` does not match `schema`. The number of fields is limited because the parser may
// allocate an object for each one.
Result<void> check_schema(std::string_view bytes, const MessageSchema& schema) {
    wire::Scanner scan(bytes);
    for (int fields = 0; scan.next(); ++fields) {
        if (scan.field() > schema.last_field) return malformed(kUnknownField);
        if (fields > kMaxOperations) return malformed("it has more than 128 operations");
        const MessageSchema* nested = schema.nested[scan.field() - 1];
        if (!nested) continue;
        if (!scan.is_length_delimited()) return malformed(kUnknownField);
        if (auto checked = check_schema(scan.value(), *nested); !checked) return checked;
    }
    if (!scan.ok()) return malformed(kTruncated);
    return {};
}

Result<void> validate(const pb::KvOpen& open) {
    if (!open.secret()) return Error{"a lease requires a non-zero secret"};
    if (open.ttl_ms() < kMinTtlMs || open.ttl_ms() > kMaxTtlMs)
        return Error{"the TTL of a lease must be between one second and one week"};
    if (!pb::KvEndsWith_IsValid(open.ends_with()))
        return Error{"this version does not support the lease's 'ends_with' value"};
    if (open.ends_with() != pb::KV_SESSION && (!open.owner().node() || !open.owner().boot()))
        return Error{
            "a lease that is tied to a process, host or boot must be opened through assentd on "
            "the same host"};
    if (open.lock().size() > kMaxClaimBytes) return Error{"a lock name must not exceed 256 bytes"};
    if (open.holder().size() > kMaxHolderBytes)
        return Error{"a holder name must not exceed 128 bytes"};
    return {};
}

Result<void> validate(const pb::KvTxn& txn) {
    if (txn.ops().empty() || txn.ops_size() > kMaxOperations)
        return Error{"a transaction must have 1 to 128 operations"};
    for (const pb::KvOp& op : txn.ops()) {
        if (op.kind() == pb::KvOp::NONE || !pb::KvOp::Kind_IsValid(op.kind()))
            return Error{
                "the transaction contains an operation that this version does not support"};
        if (op.lease() && op.kind() != pb::KvOp::PUT)
            return Error{"only a put operation can have a lease"};
        if (Result<void> result = validate_key(op.key()); !result) return result;
    }
    if (!txn.open().lock().empty()) return Error{"a transaction cannot acquire a lock"};
    return txn.has_open() ? validate(txn.open()) : Result<void>();
}

Result<void> validate(const pb::KvWrite& write) {
    if (write.has_txn()) return validate(write.txn());
    if (write.has_open()) return validate(write.open());
    if (write.has_end()) {
        const int leases = write.end().leases_size();
        if (leases >= 1 && leases <= kMaxOperations) return {};
        return Error{"a KvEnd message must list 1 to 128 leases"};
    }
    const pb::KvEndsWith ends_with = write.renew().ends_with();
    const bool is_supported =
        ends_with == pb::KV_SESSION || ends_with == pb::KV_HOST || ends_with == pb::KV_BOOT;
    if (is_supported) return {};
    return Error{"when renewing a lease, 'ends_with' can be changed only to 'host' or 'boot'"};
}

Result<Write> decode_extended_write(std::string_view request, Write write) {
    if (kind_of(request) != write.kind) return malformed(kTruncated);
    if (const auto checked = check_schema(request, kWriteSchema); !checked)
        return checked.failure();
    auto parsed = std::make_shared<pb::KvWrite>();
    if (!parsed->ParseFromArray(request.data(), int(request.size()))) return malformed(kTruncated);
    if (const Result<void> result = validate(*parsed); !result) return result.failure();
    write.parsed = std::move(parsed);
    return write;
}

}  // namespace

Result<void> validate_key(std::string_view key) {
    if (key.empty()) return Error{"the key is empty: a key must be 1 to 4096 bytes long"};
    if (key.size() <= kMaxKeyBytes) return {};
    return Error{
        fmt::format("the key is {} bytes long: a key must be 1 to 4096 bytes long", key.size())};
}

Result<Write> decode_write(std::string_view request) {
    Write write;
    wire::Scanner scan(request);
    if (!scan.next()) return malformed(scan.ok() ? "it is empty" : kTruncated);
    if (scan.field() > kWriteSchema.last_field || !scan.is_length_delimited())
        return malformed(kUnknownField);
    write.kind = WriteKind(scan.field() - 1);
    const std::string_view body = scan.value();
    if (scan.next()) return malformed("it has more than one operation");
    if (!scan.ok()) return malformed(kTruncated);
    if (is_extended_kind(write.kind)) return decode_extended_write(request, std::move(write));
    if (auto decoded = decode_body(body, write); !decoded) return Error{decoded.error()};
    if (write.key.empty() || write.key.size() > kMaxKeyBytes)
        return validate_key(write.key).failure();
    return write;
}

bool is_conditional_deletion(const Write& write) {
    if (write.kind == WriteKind::cas) return !write.value;
    if (write.kind != WriteKind::txn || write.parsed->txn().has_open()) return false;
    bool has_deletion = false;
    for (const pb::KvOp& op : write.parsed->txn().ops()) {
        const auto kind = op.kind();
        if (kind == pb::KvOp::PUT || kind == pb::KvOp::GET || kind == pb::KvOp::GET_VERSION)
            return false;
        has_deletion = has_deletion || kind == pb::KvOp::DELETE;
    }
    return has_deletion;
}

std::optional<std::string> redact_secrets(std::string_view request,
                                          const std::function<uint64_t(uint64_t)>& hash_secret) {
    pb::KvWrite write;
    if (!is_extended_kind(kind_of(request)) ||
        !write.ParseFromArray(request.data(), int(request.size())))
        return {};
    const auto redact = [&hash_secret](auto& message) {
        message.set_secret(hash_secret(message.secret()));
    };
    if (write.has_open()) redact(*write.mutable_open());
    if (write.renew().secret()) redact(*write.mutable_renew());
    if (write.has_end()) {
        for (pb::KvEnd::Lease& lease : *write.mutable_end()->mutable_leases()) redact(lease);
    }
    if (write.has_txn()) {
        if (write.txn().has_open()) redact(*write.mutable_txn()->mutable_open());
        for (pb::KvOp& op : *write.mutable_txn()->mutable_ops()) {
            if (op.lease()) op.set_lease(hash_secret(op.lease()));
        }
    }
    return write.SerializeAsString();
}

}  // namespace assent::kv
