// Encodes an image in the snapshot format of doc/reference/etcd-format.md.
#pragma once

#include <string>

#include "etcd/store/store.h"

namespace assent::etcd {

// StoreHeader.format in the snapshots that this program writes and reads.
inline constexpr uint32_t kSnapshotFormat = 3;

// One thread at a time may use an encoder. The image must outlive it.
class SnapshotEncoder {
  public:
    explicit SnapshotEncoder(const StoreImage& image) : image_(image) {}

    // Returns the next part of about 256 KiB, or an empty string at the end. Blocks on the disk,
    // and throws Failure if a value cannot be read.
    std::string encode_part();

  private:
    const StoreImage& image_;
    bool has_header_ = false;
    size_t lease_count_ = 0;
    size_t record_count_ = 0;
};

}  // namespace assent::etcd
