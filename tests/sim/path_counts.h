// Counts proposals and acks by their path, to show that the simulator covers each of the paths.
#pragma once

#include <cstdint>

namespace assent::sim {

// See status::Replication.
struct PathCounts {
    uint64_t cpg = 0, silent = 0, backlogged = 0, over_budget = 0, follows_master = 0, changes = 0;

    void add(const PathCounts& other) {
        cpg += other.cpg;
        silent += other.silent;
        backlogged += other.backlogged;
        over_budget += other.over_budget;
        follows_master += other.follows_master;
        changes += other.changes;
    }
    bool has_every_path() const {
        return cpg && silent && backlogged && over_budget && follows_master && changes;
    }
};

}  // namespace assent::sim
