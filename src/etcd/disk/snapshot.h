// The snapshot format of assent-etcd. See doc/reference/etcd-format.md.
#pragma once

#include <cstdint>

#include "etcd/store/store.h"

namespace assent::etcd {

// These functions block, throw Failure on errors, and do not close the descriptor.

// Writes the image to an empty file.
void write_snapshot(int fd, const StoreImage& image);
// Reads a snapshot from the first `length` bytes of a file.
StoreImage read_snapshot(int fd, uint64_t length);

}  // namespace assent::etcd
