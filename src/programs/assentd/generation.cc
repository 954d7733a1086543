#include "programs/assentd/generation.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <fstream>

#include "base/clock.h"
#include "base/failure.h"
#include "base/log.h"
#include "ledger/directory.h"

namespace assent {
namespace {

bool may_exist(const std::string& path) {
    return ::access(path.c_str(), F_OK) == 0 || errno != ENOENT;
}

}  // namespace

void advance_generation(ledger::Env& env, const std::string& group_directory, uint32_t generation) {
    const std::string path = group_directory + ".generation";
    uint32_t recorded = 0;
    if (generation && may_exist(path) && !(std::ifstream(path) >> recorded))
        throw Failure(
            fmt::format("cannot read {}. Check the disk. If the file is damaged, delete it, "
                        "and this node fetches the group from the others",
                        path));
    if (recorded >= generation) return;
    const auto check = [&group_directory](const Result<void>& result) {
        if (!result)
            throw Failure(fmt::format("cannot set aside {}: {}. Check the disk", group_directory,
                                      result.error()));
    };
    const std::string parent = std::filesystem::path(group_directory).parent_path();
    if (may_exist(group_directory)) {
        const std::string target = fmt::format("{}.removed-{}", group_directory, wall_now_ms());
        check(env.rename(group_directory, target));
        ASSENT_NOTICE("kept the data of a removed group as {}", target);
    }
    check(env.sync_dir(parent));
    check(ledger::replace_file_durably(env, path, fmt::format("{}\n", generation)));
}

}  // namespace assent
