#include "etcd/api/range_response.h"

#include <google/protobuf/io/coded_stream.h>

namespace assent::etcd {
namespace {

using google::protobuf::io::CodedOutputStream;

constexpr size_t kRangePartBytes = 256 << 10;
// The maximum size of a message in protobuf, and so in etcd.
constexpr uint64_t kMaxRangeBytes = INT32_MAX;

// Returns the encoded size of a field with a one-byte tag and `bytes` of contents.
uint64_t measure_field(uint64_t bytes) {
    return 1 + CodedOutputStream::VarintSize64(bytes) + bytes;
}

// Returns the encoded size of a pb::KeyValue. The size of the response must be sent before any
// value has been read, so protobuf cannot compute it.
uint64_t measure_key_value(const Record& record, bool is_keys_only) {
    uint64_t bytes = measure_field(record.key.size());
    if (!is_keys_only && record.value_size != 0) bytes += measure_field(record.value_size);
    for (const int64_t number :
         {record.create_revision, record.mod_revision, record.version, record.lease}) {
        if (number != 0) bytes += 1 + CodedOutputStream::VarintSize64(uint64_t(number));
    }
    return bytes;
}

uint64_t measure_records(const RangeResult& result) {
    uint64_t bytes = 0;
    for (const RecordPtr& record : result.records)
        bytes += measure_field(measure_key_value(*record, result.is_keys_only));
    return bytes;
}

// Encodes all fields except `kvs`.
std::string encode_range_head(const pb::ResponseHeader& header, const RangeResult& result) {
    pb::RangeResponse response;
    *response.mutable_header() = header;
    response.set_count(result.count);
    response.set_more(result.has_more);
    return response.SerializeAsString();
}

// Appends an element of `kvs`. `value` is null without values. `scratch` saves allocations.
void append_key_value(const Record& record, const std::string* value, pb::RangeResponse& scratch,
                      std::string& bytes) {
    pb::KeyValue& kv = scratch.kvs_size() ? *scratch.mutable_kvs(0) : *scratch.add_kvs();
    record.copy_to(kv);
    if (value) kv.set_value(*value);
    scratch.AppendToString(&bytes);
}

class RangeEncoder {
  public:
    RangeEncoder(pb::ResponseHeader header, RangeResult result,
                 std::shared_ptr<const Values> values)
        : header_(std::move(header)), result_(std::move(result)), values_(std::move(values)) {}

    ResponsePart operator()() {
        if (total_bytes_ != 0) {
            std::string part;
            append_records(part);
            return {std::move(part), total_bytes_, next_ == result_.records.size()};
        }
        std::string head = encode_range_head(header_, result_);
        total_bytes_ = head.size() + measure_records(result_);
        if (total_bytes_ > kMaxRangeBytes) {
            return ResponsePart::fail({Code::resource_exhausted,
                                       "assent-etcd: the response would exceed 2 GiB; read the "
                                       "range in pages"});
        }
        if (total_bytes_ > kRangePartBytes) return {std::move(head), total_bytes_, false};
        append_records(head);
        return {std::move(head)};
    }

  private:
    void append_records(std::string& bytes) {
        // A long range would only push the frequently read values out of the cache.
        const bool is_short = total_bytes_ <= kRangePartBytes || result_.records.size() == 1;
        pb::RangeResponse scratch;
        while (next_ < result_.records.size() && bytes.size() < kRangePartBytes) {
            const RecordPtr record = std::move(result_.records[next_++]);
            const Value value = result_.is_keys_only ? nullptr
                                : is_short           ? values_->read_and_cache(*record)
                                                     : values_->read(*record);
            append_key_value(*record, value.get(), scratch, bytes);
        }
    }

    pb::ResponseHeader header_;
    RangeResult result_;
    std::shared_ptr<const Values> values_;
    uint64_t total_bytes_ = 0;
    size_t next_ = 0;
};

}  // namespace

std::optional<std::string> encode_small_range(const pb::ResponseHeader& header,
                                              const RangeResult& result, const Values& values) {
    const uint64_t record_bytes = measure_records(result);
    if (record_bytes > kRangePartBytes) return std::nullopt;
    std::string bytes = encode_range_head(header, result);
    bytes.reserve(bytes.size() + record_bytes);
    pb::RangeResponse scratch;
    for (const RecordPtr& record : result.records) {
        const Value value = result.is_keys_only ? nullptr : values.find(*record);
        if (!value && !result.is_keys_only) return std::nullopt;
        append_key_value(*record, value.get(), scratch, bytes);
    }
    return bytes;
}

Producer make_range_producer(pb::ResponseHeader header, RangeResult result,
                             std::shared_ptr<const Values> values) {
    return RangeEncoder(std::move(header), std::move(result), std::move(values));
}

Producer make_range_producer(pb::ResponseHeader header, pb::RangeRequest request, StoreView view) {
    return [header = std::move(header), request = std::move(request), view = std::move(view),
            encoder = Producer()]() mutable {
        if (!encoder) {
            // A single range visits each key at most once, runs on one node, and is never replayed.
            WorkMeter unlimited(UINT64_MAX);
            RangeResult result;
            const Status status = view.read_range(request, unlimited, result);
            if (!status.is_ok()) return ResponsePart::fail(status);
            encoder = RangeEncoder(header, std::move(result), std::exchange(view, {}).values);
        }
        return encoder();
    };
}

}  // namespace assent::etcd
