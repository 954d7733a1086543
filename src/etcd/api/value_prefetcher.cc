#include "etcd/api/value_prefetcher.h"

#include "base/failure.h"

namespace assent::etcd {

void ValuePrefetcher::request(std::shared_ptr<const Values> values,
                              const std::vector<RecordPtr>& records, std::function<void()> retry) {
    constexpr size_t kBatchBytes = 8 << 20;
    if (!next_.values) next_.values = values;
    if (next_.values == values && next_.bytes < kBatchBytes) {
        for (const RecordPtr& record : records) {
            if (next_.records.emplace(record->id, record).second)
                next_.bytes += measure_record(*record);
        }
    }
    next_.retries.push_back(std::move(retry));
    if (worker_.pending() == 0) start_batch();
}

void ValuePrefetcher::start_batch() {
    Batch batch = std::exchange(next_, {});
    const auto result = std::make_shared<LoadedValues>();
    worker_.submit(
        [result, values = std::move(batch.values), records = std::move(batch.records)] {
            try {
                for (const auto& [id, record] : records)
                    (*result)[id] = values->read_and_cache(*record);
            } catch (const Failure&) {
                // The replica reports the error of the disk and exits.
            }
        },
        [this, result, retries = std::move(batch.retries)] {
            loaded_ = std::move(*result);
            for (const auto& retry : retries) retry();
            if (!next_.retries.empty()) start_batch();
        });
}

}  // namespace assent::etcd
