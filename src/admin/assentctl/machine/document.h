// The checkpoint of a state machine as one MessagePack value, which can be printed and compared
// without the application. See "machine dump" in assentctl-machine(8).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/failure.h"

namespace assent::ctl::inspection {

// Verifies and converts a checkpoint, which may be untrusted.
Result<std::string> make_document(std::string_view checkpoint);

// A place at which two documents differ. The values are JSON, or empty if the place is absent.
struct Difference {
    std::string path;
    std::string first;
    std::string second;
};

// Returns up to `limit` differences between two results of make_document().
Result<std::vector<Difference>> compare_documents(std::string_view first, std::string_view second,
                                                  size_t limit);

}  // namespace assent::ctl::inspection
