// What an application does about writes. Decisions rest on this; the words are for people and scripts.
#pragma once

#include <cstdint>
#include <string_view>

namespace assent {

enum class AppState : uint8_t {
    healthy,
    behind,     // is given what it missed
    rejecting,  // all that it was asked of late
    // Those below accept nothing.
    absent,
    hung,
    slow,  // has finished nothing for too long
    loading,
    failed,
    diverged,
};

constexpr bool takes_writes(AppState s) { return s <= AppState::rejecting; }

constexpr const char* word(AppState s) {
    switch (s) {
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

// The state that another node calls so. If this version does not know the word, it knows at least whether writes are taken.
constexpr AppState app_state(std::string_view name, bool takes) {
    for (AppState s = AppState::healthy; s <= AppState::diverged; s = AppState(uint8_t(s) + 1)) {
        if (name == word(s) && takes == takes_writes(s)) return s;
    }
    return takes ? AppState::healthy : AppState::hung;
}

// How much of a snapshot transfer has come; 0 of 0: there is none.
struct Loading {
    uint64_t bytes = 0;
    uint64_t about_bytes = 0;  // all of it, roughly; 0: not known
    bool operator==(const Loading&) const = default;
};

}  // namespace assent
