#include "rare_branches.h"

#include "planted.h"

namespace assent::sim {
namespace {

constexpr uint64_t kPermille[] = {0, 0, 0, 0, 10, 10, 100, 500};

RareBranches* current = nullptr;

}  // namespace

RareBranches::RareBranches(uint64_t seed) : seed_(seed), random_(seed ^ 0xa5e) {
    current = this;
    planted::rarely = [](uint64_t id, const char* name, std::optional<int64_t> key) {
        return current && current->should_take(id, name, key);
    };
}

RareBranches::~RareBranches() {
    planted::rarely = nullptr;
    current = nullptr;
}

bool RareBranches::should_take(uint64_t id, const char* name, std::optional<int64_t> key) {
    Branch& branch = branches_[id];
    if (!branch.name) {
        branch.name = name;
        branch.permille = kPermille[Random(seed_ ^ id).below(std::size(kPermille))];
    }
    ++branch.count.reached;
    const bool small =
        id == planted::id("run_written_by_itself") || id == planted::id("page_not_filled");
    const uint64_t permille = small_writes_ && small ? 500 : branch.permille;
    if (!(key ? Random(seed_ ^ id ^ uint64_t(*key)).permille(permille)
              : random_.permille(permille)))
        return false;
    ++branch.count.taken;
    return true;
}

void RareBranches::small_writes(bool on) {
    if (current) current->small_writes_ = on;
}

RareCounts RareBranches::counts() const {
    RareCounts all;
    for (const auto& [id, branch] : branches_) all[branch.name] = branch.count;
    return all;
}

}  // namespace assent::sim
