#include "etcd/store/view.h"

#include <algorithm>
#include <bit>
#include <compare>

#include "etcd/store/checksum.h"
#include "etcd/store/executor.h"

namespace assent::etcd {
namespace {

// The number of versions that a quick range request may visit.
constexpr size_t kMaxQuickVersions = 1024;

bool has_revision_filter(const pb::RangeRequest& request) {
    return request.min_mod_revision() != 0 || request.max_mod_revision() != 0 ||
           request.min_create_revision() != 0 || request.max_create_revision() != 0;
}

bool passes_revision_filter(const pb::RangeRequest& request, const Record& record) {
    const auto is_between = [](int64_t value, int64_t min, int64_t max) {
        return value >= min && (max == 0 || value <= max);
    };
    return is_between(record.mod_revision, request.min_mod_revision(),
                      request.max_mod_revision()) &&
           is_between(record.create_revision, request.min_create_revision(),
                      request.max_create_revision());
}

// Without a sort order and filters, etcd sorts only the first limit + 1 keys.
bool can_stop_at_limit(const pb::RangeRequest& request) {
    return request.sort_target() == pb::RangeRequest::KEY ||
           (request.sort_order() == pb::RangeRequest::NONE && !has_revision_filter(request));
}

int64_t get_sort_number(const pb::RangeRequest& request, const Record& record) {
    switch (request.sort_target()) {
        case pb::RangeRequest::CREATE: return record.create_revision;
        case pb::RangeRequest::MOD: return record.mod_revision;
        default: return record.version;
    }
}

// Sorts by a target other than the key, and keeps the first `limit` records. Equal records stay in
// the order of their keys.
Status sort_records(const pb::RangeRequest& request, uint64_t limit, const Values& values,
                    WorkMeter& work, std::vector<RecordPtr>& records) {
    const bool is_by_value = request.sort_target() == pb::RangeRequest::VALUE;
    uint64_t value_bytes = 0, read_units = 0;
    for (const RecordPtr& record : records) {
        if (!is_by_value) break;
        value_bytes += record->value_size;
        read_units += measure_value_read(record->value_size);
    }
    if (value_bytes > kMaxResultBytes) {
        return {Code::resource_exhausted,
                "assent-etcd: cannot sort more than 256 MiB of values; request fewer keys at once"};
    }
    const uint64_t units_per_pass = records.size() + value_bytes / kBytesPerUnit;
    Status status = work.charge(read_units + units_per_pass * std::bit_width(records.size()));
    if (!status.is_ok()) return status;

    struct Item {
        int64_t number;
        std::string_view value;
        size_t position;
    };
    std::vector<Value> loaded;
    std::vector<Item> items;
    items.reserve(records.size());
    for (const RecordPtr& record : records) {
        std::string_view value;
        if (is_by_value) value = *loaded.emplace_back(values.read(*record));
        items.push_back({get_sort_number(request, *record), value, items.size()});
    }
    const bool is_descending = request.sort_order() == pb::RangeRequest::DESCEND;
    const auto precedes = [is_by_value, is_descending](const Item& a, const Item& b) {
        const auto order = is_by_value ? a.value <=> b.value : a.number <=> b.number;
        return order == 0 ? a.position < b.position : (order > 0) == is_descending;
    };
    const auto end =
        items.begin() + static_cast<ptrdiff_t>(std::min<uint64_t>(limit, items.size()));
    std::partial_sort(items.begin(), end, items.end(), precedes);
    std::vector<RecordPtr> sorted;
    for (auto item = items.begin(); item != end; ++item)
        sorted.push_back(std::move(records[item->position]));
    records = std::move(sorted);
    return {};
}

// As in etcd, an unknown target compares as equal, and an unknown result always holds.
bool compare_record(const pb::Compare& compare, const Record& record, std::string_view value) {
    std::strong_ordering order = std::strong_ordering::equal;
    switch (compare.target()) {
        case pb::Compare::VERSION: order = record.version <=> compare.version(); break;
        case pb::Compare::CREATE:
            order = record.create_revision <=> compare.create_revision();
            break;
        case pb::Compare::MOD: order = record.mod_revision <=> compare.mod_revision(); break;
        case pb::Compare::VALUE: order = value <=> std::string_view(compare.value()); break;
        case pb::Compare::LEASE: order = record.lease <=> compare.lease(); break;
        default: break;
    }
    switch (compare.result()) {
        case pb::Compare::EQUAL: return std::is_eq(order);
        case pb::Compare::GREATER: return std::is_gt(order);
        case pb::Compare::LESS: return std::is_lt(order);
        case pb::Compare::NOT_EQUAL: return std::is_neq(order);
        default: return true;
    }
}

}  // namespace

void MissingValues::read() const {
    for (const auto& [target, record] : targets) *target = *source->read_and_cache(*record);
}

Status StoreView::read_range(const pb::RangeRequest& request, WorkMeter& work,
                             RangeResult& result) const {
    result = {};
    int64_t at = request.revision();
    if (at > revision) return kFutureRevision;
    if (at > 0 && at < compact_revision) return kCompacted;
    if (at <= 0 || at == staged_revision) at = KeyView::kNewest;

    const KeyRange range{request.key(), request.range_end()};
    const uint64_t units =
        range.end.empty() ? 1
                          : keys.count_keys(range) + (at == KeyView::kNewest ? 0 : history_count);
    if (Status status = work.charge(units); !status.is_ok()) return status;
    result.is_keys_only = request.keys_only();
    if (request.count_only()) {
        result.count = static_cast<int64_t>(keys.count_keys(range, at));
        return {};
    }

    const uint64_t limit =
        request.limit() > 0 ? static_cast<uint64_t>(request.limit()) : UINT64_MAX;
    const bool is_by_key = request.sort_target() == pb::RangeRequest::KEY;
    const bool can_stop = can_stop_at_limit(request);
    const auto direction = is_by_key && request.sort_order() == pb::RangeRequest::DESCEND
                               ? KeyView::Direction::descending
                               : KeyView::Direction::ascending;
    const auto collect = [&](const RecordPtr& record) {
        if (can_stop && result.records.size() > limit) return false;
        ++result.count;
        if (passes_revision_filter(request, *record)) result.records.push_back(record);
        return true;
    };
    if (!keys.visit(range, at, direction, std::cref(collect)))
        result.count = static_cast<int64_t>(keys.count_keys(range, at));
    result.has_more = result.records.size() > limit;
    if (!is_by_key && result.records.size() > 1)
        return sort_records(request, limit, *values, work, result.records);
    if (result.has_more) result.records.resize(limit);
    return {};
}

bool StoreView::is_quick(const pb::RangeRequest& request) const {
    if (request.range_end().empty()) return true;
    if (request.sort_target() == pb::RangeRequest::VALUE) return false;
    const bool is_newest = request.revision() <= 0 || request.revision() >= revision;
    const bool is_short_page = request.limit() > 0 &&
                               uint64_t(request.limit()) < kMaxQuickVersions &&
                               can_stop_at_limit(request) && !has_revision_filter(request);
    return (is_newest && (request.count_only() || is_short_page)) ||
           keys.count_versions({request.key(), request.range_end()}) <= kMaxQuickVersions;
}

Status StoreView::compare(const pb::Compare& compare, WorkMeter& work, bool& holds) const {
    const bool needs_value = compare.target() == pb::Compare::VALUE;
    // For a missing key, all numeric fields compare as 0, and value comparisons always fail.
    holds = !needs_value && compare_record(compare, Record{}, {});
    Status status;
    const auto check = [&](const RecordPtr& record) {
        status = work.charge(needs_value ? measure_value_read(record->value_size) : 1);
        if (!status.is_ok()) return false;
        const Value value = needs_value ? values->read_and_cache(*record) : nullptr;
        holds = compare_record(compare, *record, value ? *value : std::string_view());
        return holds;
    };
    keys.visit({compare.key(), compare.range_end()}, KeyView::kNewest,
               KeyView::Direction::ascending, std::cref(check));
    return status;
}

Status StoreView::read_txn(const pb::TxnRequest& request, WorkMeter& work,
                           pb::TxnResponse& response, MissingValues* missing) const {
    response.Clear();
    return Executor(*this, work, missing).run(request, &response);
}

uint32_t StoreView::hash_history(int64_t last_revision) const {
    uint64_t sum = 0;
    keys.visit_versions([&](const KeyView::Version& version) {
        if (version.from <= last_revision && version.until > compact_revision)
            sum += hash_record(*version.record);
    });
    return static_cast<uint32_t>(sum ^ (sum >> 32));
}

}  // namespace assent::etcd
