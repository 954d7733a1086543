// The shared memory in which an attached application names the write that it is applying, so that
// assentd can identify that write after a crash. See "The progress page" in
// doc/reference/application-protocol.md.
#pragma once

#include <cstdint>

namespace assent {

struct SharedProgress {
    // The index of the write, or 0 between writes.
    uint64_t index;
    // The step within the write, or 0 if the application has started none.
    uint32_t step;
    // A description of the step. It ends with a null byte unless it fills the array.
    char name[108];
    // The ID of the query that is running, or 0.
    uint64_t query;
};

static_assert(sizeof(SharedProgress) == 128);

}  // namespace assent
