// What the library keeps inside an author's store, and at the end of its snapshots. The formats are
// in doc/reference/snapshot-format.md. The functions are thread-safe, and throw Failure.
#pragma once

#include <string>

#include "assent/assent.h"

namespace assent::storage {

struct Versions {
    // The version of the state.
    uint32_t active = 1;
    // The highest version to which a migration has been attempted.
    uint32_t attempted = 1;
};

struct Position {
    assent_cluster_id_t cluster{};
    // The last applied write.
    uint64_t index = 0;
    Versions versions{};
};

std::string format_position(const Position& position);
// Throws Damage if `text` is not a position.
Position parse_position(const std::string& text);

void append_trailer(int fd, Versions versions);
// Truncates the snapshot in `fd` to the author's bytes. A snapshot without a trailer comes from a
// program that used the callbacks, and has version 1.
Versions remove_trailer(int fd, uint64_t length);

}  // namespace assent::storage
