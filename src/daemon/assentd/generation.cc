#include "daemon/assentd/generation.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <fstream>

#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/base/log.h"
#include "consensus/ledger/directory.h"

namespace assent {
namespace {

bool may_exist(const std::string& path) {
    return ::access(path.c_str(), F_OK) == 0 || errno != ENOENT;
}

// Returns a path that does not exist yet. The time alone is not unique, because two removals can
// fall into one millisecond, and because the wall clock can be set back.
std::string name_removed_directory(const std::string& group_directory) {
    for (int64_t time_ms = wall_now_ms();; ++time_ms) {
        std::string path = fmt::format("{}.removed-{}", group_directory, time_ms);
        if (::access(path.c_str(), F_OK) != 0) return path;
    }
}

}  // namespace

void advance_generation(ledger::Env& env, const std::string& group_directory,
                        std::optional<uint32_t> generation) {
    const std::string path = group_directory + ".generation";
    const auto check = [&group_directory](const Result<void>& result) {
        if (!result)
            throw Failure(fmt::format("cannot prepare {}: {}. Check the disk", group_directory,
                                      result.error()));
    };
    // The number is stored twice, because a flipped bit must not make the data seem removed.
    const auto record = [&](int64_t value) {
        check(ledger::replace_file_durably(env, path, fmt::format("{0} {0}\n", value)));
    };
    constexpr int64_t kUnknown = -1;
    if (!generation) {
        if (!may_exist(group_directory)) record(kUnknown);
        return;
    }
    int64_t recorded = kUnknown, repeated = 0;
    const bool is_intact = std::ifstream(path) >> recorded >> repeated && recorded == repeated;
    if (!is_intact) {
        if (*generation == 0 || !may_exist(group_directory)) return record(*generation);
        throw Failure(
            fmt::format("{0} is missing or damaged, so {1} may belong to a removed group of the "
                        "same name. If it does, rename that directory. Then run: echo {2} {2} >{0}",
                        path, group_directory, *generation));
    }
    if (recorded >= *generation) return;
    if (recorded != kUnknown && may_exist(group_directory)) {
        const std::string target = name_removed_directory(group_directory);
        check(env.rename(group_directory, target));
        ASSENT_NOTICE("kept the data of a removed group as {}", target);
        check(env.sync_dir(std::filesystem::path(group_directory).parent_path()));
    }
    record(*generation);
}

}  // namespace assent
