// The snapshot format of assent-etcd. See doc/reference/etcd-format.md.
#pragma once

#include <cstdint>

#include "etcd/store/store.h"

namespace assent::etcd {

// These functions block, throw Failure on errors, and do not close the descriptor.

// Writes the image to an empty file.
void write_snapshot(int fd, const StoreImage& image);
// Reads a snapshot from the first `length` bytes of a file. `store_value` receives each record and
// its value, and must set the record's ID. The caller must set `next_id` and `read_value`.
using StoreValueFn = std::function<void(Record& record, const std::string& value)>;
StoreImage read_snapshot(int fd, uint64_t length, const StoreValueFn& store_value);

}  // namespace assent::etcd
