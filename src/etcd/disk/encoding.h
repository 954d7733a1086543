// The check of the header that the database and snapshots share.
#pragma once

#include <fmt/format.h>

#include "common/base/failure.h"
#include "etcd/store/store.h"

namespace assent::etcd {

// Throws Failure unless this program can use the data that follows the header. `source` names the
// data in the message, and `max_format` is the latest StoreHeader.format of that kind of data.
inline void check_format(const pb::StoreHeader& header, uint32_t max_format,
                         std::string_view source) {
    const uint32_t version = header.metadata().version();
    if (header.format() == 0 || header.format() > max_format || version > kStoreVersion) {
        throw Failure(fmt::format("cannot read {}: it has format {} and store version {}, but this "
                                  "program supports format {} up to store version {}. Upgrade "
                                  "assent-etcd",
                                  source, header.format(), version, max_format, kStoreVersion),
                      kExitConfig);
    }
    if (version < kInitialStoreVersion) {
        throw Failure(fmt::format("cannot read {}: its group ran in the mode of assent-etcd 0.9.0, "
                                  "which is no longer supported. See OLD DATA in assent-etcd(8)",
                                  source),
                      kExitConfig);
    }
}

}  // namespace assent::etcd
