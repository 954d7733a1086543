#include "arbiter_disk.h"

#include <string>

#include "arbiter/arbiterd/record_file.h"
#include "tests/support/memory_env.h"

namespace assent::sim {

std::optional<size_t> recover_from_damaged_block(size_t batches, Random& random) {
    const std::string directory = "/arbiter";
    const std::string path = directory + "/" + arbiter::RecordFile::kName;
    ledger::FaultEnv env(random.next());
    try {
        arbiter::RecordFile file(env, directory);
        for (size_t number = 0; number <= batches; ++number) {
            const std::string batch = std::to_string(number);
            const bool fits = number > 0 && batch.size() <= file.available_bytes();
            if (!(fits ? file.append(batch) : file.replace(batch))) return std::nullopt;
        }
        env.crash();
        // Half of the faults hit the last block that contains data.
        const size_t used_bytes = env.contents(path).find_last_not_of('\0');
        const uint64_t offset = (random.one_in(2) ? used_bytes : random.below(used_bytes)) /
                                ledger::kPageBytes * ledger::kPageBytes;
        if (random.one_in(3)) {
            env.lose_sector(path, offset, /*visible=*/true);
        } else {
            env.damage(path, offset, std::string(ledger::kPageBytes, random.one_in(2) ? '\0' : '?'),
                       /*visible=*/true);
        }
        size_t recovered = 0;
        arbiter::RecordFile(env, directory).load([&recovered](std::string_view batch) {
            recovered = std::stoul(std::string(batch));
        });
        return recovered;
    } catch (const Failure&) {
        return std::nullopt;
    }
}

}  // namespace assent::sim
