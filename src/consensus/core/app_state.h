// The states of an application that determine whether it can accept writes. The protocol uses the
// enumeration. The state names appear in status output and scripts depend on them, so they must not
// change.
#pragma once

#include <cstdint>
#include <string_view>

namespace assent {

enum class AppState : uint8_t {
    healthy,
    // The application is catching up on entries that it missed.
    behind,
    // The application has rejected all recent writes.
    rejecting,
    // An application in any of the following states accepts no writes.
    absent,
    hung,
    // The application has not completed any request for too long.
    slow,
    loading,
    failed,
    diverged,
};

constexpr bool can_accept_writes(AppState state) { return state <= AppState::rejecting; }

constexpr const char* to_string(AppState state) {
    switch (state) {
        case AppState::healthy: return "healthy";
        case AppState::behind: return "behind";
        case AppState::rejecting: return "rejecting";
        case AppState::absent: return "absent";
        case AppState::hung: return "hung";
        case AppState::slow: return "slow";
        case AppState::loading: return "loading";
        case AppState::failed: return "failed";
        case AppState::diverged: return "diverged";
    }
    return "";
}

// Parses a state name received from another node. A newer version may send an unknown name, which
// is mapped to `healthy` if `accepts_writes` is true and to `hung` otherwise.
constexpr AppState parse_app_state(std::string_view name, bool accepts_writes) {
    for (AppState state = AppState::healthy; state <= AppState::diverged;
         state = AppState(uint8_t(state) + 1)) {
        if (name == to_string(state) && accepts_writes == can_accept_writes(state)) return state;
    }
    return accepts_writes ? AppState::healthy : AppState::hung;
}

// The progress of a snapshot transfer. Both fields are 0 if no transfer is in progress.
struct LoadProgress {
    uint64_t bytes = 0;
    // The expected size of the snapshot, or 0 if it is unknown.
    uint64_t estimated_total_bytes = 0;
    bool operator==(const LoadProgress&) const = default;
};

}  // namespace assent
