// Range requests and comparisons. They see the staged changes of the data.
#pragma once

#include "etcd/store/store_data.h"

namespace assent::etcd {

// The request must be valid. `result` is overwritten.
Status query_range(const StoreData& data, const pb::RangeRequest& request, WorkMeter& work,
                   RangeResult& result);
// Returns the maximum units of work that evaluate_compare() takes.
uint64_t measure_compare(const KeyIndex& keys, const pb::Compare& compare);
// Returns whether the comparison holds for all keys that it names.
bool evaluate_compare(const KeyIndex& keys, const pb::Compare& compare);

}  // namespace assent::etcd
