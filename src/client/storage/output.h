// The output of a storage's function, and the exceptions that its statuses become.
#pragma once

#include <string>

#include "assent/storage.h"
#include "common/base/failure.h"

struct assent_storage_output {
    std::string bytes;
    // False if memory ran out while the bytes were appended.
    bool is_complete = true;
};

namespace assent::storage {

// Stands for ASSENT_STORAGE_DAMAGED. Any other Failure stands for ASSENT_STORAGE_FAILED.
struct Damage : Failure {
    using Failure::Failure;
};

}  // namespace assent::storage
