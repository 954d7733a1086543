// The refusal of databases, snapshots and entries that have another format.
#pragma once

#include <fmt/format.h>

#include "common/base/failure.h"
#include "etcd/store/store.h"

namespace assent::etcd {

// Returns the message that refuses data of another format. `subject` names that data, and
// `property` names the number that differs.
inline std::string describe_other_format(std::string_view subject, uint32_t number,
                                         uint32_t supported, const char* property = "format") {
    return fmt::format(
        "{0} has {1} {2}, but this version of assent-etcd supports only {1} {3}. The data is "
        "intact. Use the version that has written it, or see OTHER FORMATS in assent-etcd(8)",
        subject, property, number, supported);
}

// Throws Failure with kExitConfig unless this program can use the data that follows the header.
// `format` is the StoreHeader.format of that kind of data, which `subject` names in the message.
inline void check_format(const pb::StoreHeader& header, uint32_t format, std::string_view subject) {
    if (header.format() != format)
        throw Failure(describe_other_format(subject, header.format(), format), kExitConfig);
    const uint32_t version = header.metadata().version();
    if (version < kInitialStoreVersion || version > kStoreVersion) {
        throw Failure(describe_other_format(subject, version, kStoreVersion, "store version"),
                      kExitConfig);
    }
}

}  // namespace assent::etcd
