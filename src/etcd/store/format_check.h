// The refusal of databases and snapshots that have another format.
#pragma once

#include <fmt/format.h>

#include "common/base/unknown_format.h"
#include "etcd/store/store.h"

namespace assent::etcd {

// Throws Failure with kExitConfig unless this program can use the data that follows the header.
// `format` is the StoreHeader.format of that kind of data, which `subject` names in the message.
inline void check_format(const pb::StoreHeader& header, uint32_t format, std::string_view subject) {
    if (header.format() != format)
        throw make_unknown_format_error(subject, header.format(), format);
    const uint32_t version = header.metadata().version();
    if (version < kInitialStoreVersion || version > kStoreVersion) {
        throw make_unknown_format_error(fmt::format("the metadata of {}", subject), version,
                                        kStoreVersion);
    }
}

}  // namespace assent::etcd
