// Counts the ways in which clusters have recovered from lost data, to show that the simulator
// covers each of them.
#pragma once

#include <array>
#include <cstdint>

namespace assent::sim {

enum class RecoveryPath : uint8_t {
    rollback_detected,
    caught_up_after_rollback,
    exit_after_resume,
    ledger_cut,
    quarantine,
    rejoin,
    loss_recorded,
    loss_accepted,
    forced_recovery,
    recovery_after_advice,
    count
};

constexpr std::array kRecoveryPathNames{"rollback detected",
                                        "caught up after a rollback",
                                        "exit after a resume",
                                        "damaged ledger cut",
                                        "diverged ledger quarantined",
                                        "rejoined as the same voter",
                                        "loss recorded",
                                        "loss accepted",
                                        "recovery of a sole survivor",
                                        "recovery as the status advised"};
static_assert(kRecoveryPathNames.size() == size_t(RecoveryPath::count));

// For each path, the number of runs that have taken it.
using RecoveryCounts = std::array<uint64_t, kRecoveryPathNames.size()>;

}  // namespace assent::sim
