// The part of the kv state machine that executes queries.
#include <algorithm>
#include <climits>

#include "common/codec/field_writer.h"
#include "common/codec/scan.h"
#include "daemon/kv/digest.h"
#include "daemon/kv/format.h"
#include "daemon/kv/machine.h"
#include "proto/kv.pb.h"

namespace assent::kv {

namespace {

bool parse(std::string_view request, pb::KvQuery& query) {
    return request.size() <= INT_MAX && query.ParseFromArray(request.data(), int(request.size()));
}

// Returns the key of a get in its usual encoding, without copying it.
std::optional<std::string_view> find_key_to_get(std::string_view request) {
    const auto get = wire::find_sole_field(request, pb::KvQuery::kGetFieldNumber);
    return get ? wire::find_sole_field(*get, pb::KvGet::kKeyFieldNumber) : std::nullopt;
}

std::string encode_get_reply(std::optional<VersionedValue> record, Index applied) {
    std::string answer(3 * wire::FieldWriter::kMaxFieldBytes + (record ? record->value.size() : 0),
                       '\0');
    wire::FieldWriter writer(answer.data());
    if (!record) writer.add_varint(pb::KvAnswer::kStatusFieldNumber, pb::KV_NOT_FOUND);
    writer.add_varint(pb::KvAnswer::kIndexFieldNumber, applied.value);
    if (record) {
        writer.add_bytes(pb::KvAnswer::kValueFieldNumber, record->value);
        writer.add_varint(pb::KvAnswer::kVersionFieldNumber, record->version);
    }
    answer.resize(size_t(writer.end() - answer.data()));
    return answer;
}

}  // namespace

std::optional<std::string> Machine::query_from_memory(std::string_view request, Index applied) {
    const auto key = find_key_to_get(request);
    if (!key) return {};
    memory_query_key_.assign(kDataPrefix).append(*key);
    const KvStore::CachedValue cached = store_.get_cached(memory_query_key_);
    if (!cached) return {};
    return encode_get_reply(*cached ? std::optional(decode_record(**cached)) : std::nullopt,
                            applied);
}

std::optional<Result<std::string>> Machine::query_from_store(std::string_view request,
                                                             Index applied) {
    const auto key = find_key_to_get(request);
    if (!key) return {};
    if (const Result<void> result = validate_key(*key); !result) return result.failure();
    key_.assign(kDataPrefix).append(*key);
    const bool found = store_.get_concurrently(key_, value_);
    return encode_get_reply(found ? std::optional(decode_record(value_)) : std::nullopt, applied);
}

void Machine::prefetch(const std::vector<std::string_view>& requests) {
    std::vector<std::string> keys;
    for (const std::string_view request : requests) {
        if (const auto key = find_key_to_get(request))
            keys.push_back(std::string(kDataPrefix).append(*key));
    }
    store_.prefetch(keys);
}

// A scan does not qualify, because its pages must all come from the node that holds its view.
bool KvApplicationBase::is_point_query(std::string_view request) const {
    return find_key_to_get(request).has_value();
}

// Checks only the first byte, which is cheap enough for every read. A client cannot bypass the
// permission check by putting another field first, because query() then omits the secrets.
bool KvApplicationBase::is_secrets_query(std::string_view request) const {
    return !request.empty() && request[0] == (pb::KvQuery::kSecretsFieldNumber << 3 | 2);
}

Result<std::string> Machine::query(std::string_view request, Index applied) {
    pb::KvQuery query;
    if (!parse(request, query)) {
        return Error{"invalid kv query: the data is truncated or damaged"};
    }
    switch (query.what_case()) {
        case pb::KvQuery::kGet:
            if (const Result<void> result = validate_key(query.get().key()); !result)
                return result.failure();
            return encode_get_reply(read_record(query.get().key()), applied);
        case pb::KvQuery::kTxn: return query_txn(query.txn());
        case pb::KvQuery::kScan: {
            const Scans::Scan cursor = find_or_start_scan(query.scan(), applied);
            return cursor.view ? read_page(query.scan(), cursor) : encode_scan_expired(applied);
        }
        case pb::KvQuery::kLocks:
        case pb::KvQuery::kSecrets: {
            pb::KvAnswer answer;
            answer.set_index(applied.value);
            leases_.list(query.has_locks() ? query.locks() : query.secrets(),
                         is_secrets_query(request), answer);
            return answer.SerializeAsString();
        }
        default:
            return Error{"invalid kv query: this version does not support the requested operation"};
    }
}

std::optional<Application::ScanJob> Machine::prepare_scan(std::string_view request, Index applied) {
    pb::KvQuery query;
    if (!parse(request, query) || !query.has_scan()) return {};
    const Scans::Scan cursor = find_or_start_scan(query.scan(), applied);
    if (!cursor.view) return {};
    return [this, scan = query.scan(), cursor]() -> Result<std::string> {
        try {
            return read_page(scan, cursor);
        } catch (const KvStore::ReadTimeout& timeout) {
            return Error{timeout.what()};
        }
    };
}

// Returns the scan that the request continues, or a new one. Its view is null if it has expired.
Scans::Scan Machine::find_or_start_scan(const pb::KvScan& scan, Index applied) {
    return scan.scan() ? scans_.find(scan.scan()) : Scans::begin(store_, applied);
}

std::string Machine::read_page(const pb::KvScan& scan, const Scans::Scan& cursor) {
    pb::KvAnswer answer;
    answer.set_index(cursor.index.value);
    const bool has_next_page = fill_page(scan, *cursor.view, answer);
    if (has_next_page && scan.has_scan()) {
        scans_.retain(cursor);
        answer.set_scan(cursor.id);
    } else {
        scans_.end(cursor.id);
    }
    return answer.SerializeAsString();
}

std::string Machine::encode_scan_expired(Index applied) const {
    pb::KvAnswer answer;
    answer.set_status(pb::KV_SCAN_EXPIRED);
    answer.set_index(applied.value);
    return answer.SerializeAsString();
}

// Adds the next key-value pairs to `answer`. Returns true if the client is expected to request
// another page, which is the case if the page ended at one of the server's limits.
bool Machine::fill_page(const pb::KvScan& scan, KvStore::View& view, pb::KvAnswer& answer) const {
    const std::string first = std::string(kDataPrefix) + scan.prefix();
    // Appending a zero byte yields the smallest key that is greater than start_after.
    const std::string from =
        scan.has_start_after() ? std::string(kDataPrefix) + scan.start_after() + '\0' : first;
    const uint32_t limit =
        scan.limit() ? std::min(scan.limit(), limits_.max_scan_entries) : limits_.max_scan_entries;
    uint64_t bytes = 0;
    view.scan(std::max(from, first), prefix_end(first),
              [&](std::string_view key, std::string_view record) {
                  const auto [version, value] = decode_record(record);
                  key.remove_prefix(kDataPrefix.size());
                  bytes += key.size() + value.size();
                  if (uint32_t(answer.entries_size()) == limit ||
                      (bytes > limits_.max_scan_bytes && answer.entries_size() > 0)) {
                      answer.set_more(true);
                      return false;
                  }
                  pb::KvItem& pair = *answer.add_entries();
                  pair.set_key(key.data(), key.size());
                  pair.set_value(value.data(), value.size());
                  pair.set_version(version);
                  return true;
              });
    return answer.more() && uint32_t(answer.entries_size()) != scan.limit();
}

uint64_t Machine::digest() {
    const std::atomic<bool> cancelled = false;
    return *contents_digest(*store_.view(), cancelled) ^ applied_index_.value;
}

}  // namespace assent::kv
