// Lets a test give one replica another clock. This file is part of <assent/testing.hpp>.
//
// The test program defines the C library's clock functions, so that both its own calls and those of
// shared libraries such as libstdc++ arrive here. Each call is forwarded to the next definition,
// which may be that of a sanitizer. The result is changed only in a thread that has asked for it.
#ifndef ASSENT_DETAIL_TEST_CLOCK_HPP
#define ASSENT_DETAIL_TEST_CLOCK_HPP

#include <dlfcn.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

namespace assent::detail {

// Shifts the clocks of this thread into the past for as long as it exists. The direction ensures
// that a wait with a deadline ends early instead of years later.
class ShiftedClock {
  public:
    explicit ShiftedClock(bool& was_read) : was_read_(was_read) { current_ = this; }
    ShiftedClock(const ShiftedClock&) = delete;
    ~ShiftedClock() { current_ = nullptr; }

    static int read(clockid_t clock, timespec* now) {
        // Allocators read the clock before static objects are initialized.
        const int result =
            next_ ? next_(clock, now) : static_cast<int>(syscall(SYS_clock_gettime, clock, now));
        if (result != 0 || !current_) return result;
        if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE || clock == CLOCK_TAI) {
            now->tv_sec -= kShiftSeconds;
            current_->was_read_ = true;
        } else if (clock == CLOCK_MONOTONIC || clock == CLOCK_BOOTTIME) {
            now->tv_sec /= 2;
            current_->was_read_ = true;
        }
        return 0;
    }

  private:
    using Function = int (*)(clockid_t, timespec*);

    // About 31 years, which changes every part of a date. The shifted clock is before the time of a
    // TestCluster and the real clock is after it, so a comparison with that time also differs.
    static constexpr time_t kShiftSeconds = 1'000'000'007;

    static inline const Function next_ =
        reinterpret_cast<Function>(dlsym(RTLD_NEXT, "clock_gettime"));
    static inline thread_local ShiftedClock* current_ = nullptr;
    bool& was_read_;
};

}  // namespace assent::detail

// Clang links its sanitizers statically, and their weak definitions would take precedence over
// other weak ones. A global alias of an inline function takes precedence over both, and the linker
// still keeps only one copy. Link-time optimization breaks such an alias, so it is not the default.
#ifdef __clang__
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer) || \
    __has_feature(memory_sanitizer)
#define ASSENT_CLOCK_FUNCTION(name) __attribute__((used)) inline assent_test_##name
#define ASSENT_CLOCK_ALIAS(name) __asm__(".globl " #name "\n.set " #name ", assent_test_" #name);
ASSENT_CLOCK_ALIAS(clock_gettime)
ASSENT_CLOCK_ALIAS(gettimeofday)
ASSENT_CLOCK_ALIAS(time)
#undef ASSENT_CLOCK_ALIAS
#endif
#endif
#ifndef ASSENT_CLOCK_FUNCTION
#define ASSENT_CLOCK_FUNCTION(name) __attribute__((weak)) name
#endif

#pragma GCC visibility push(default)
extern "C" {

int ASSENT_CLOCK_FUNCTION(clock_gettime)(clockid_t clock, timespec* now) noexcept {
    return assent::detail::ShiftedClock::read(clock, now);
}

int ASSENT_CLOCK_FUNCTION(gettimeofday)(timeval* now, void* zone) noexcept {
    timespec exact{};
    assent::detail::ShiftedClock::read(CLOCK_REALTIME, &exact);
    *now = {exact.tv_sec, exact.tv_nsec / 1000};
    return zone ? static_cast<int>(syscall(SYS_gettimeofday, nullptr, zone)) : 0;
}

time_t ASSENT_CLOCK_FUNCTION(time)(time_t* now) noexcept {
    timespec exact{};
    assent::detail::ShiftedClock::read(CLOCK_REALTIME, &exact);
    if (now) *now = exact.tv_sec;
    return exact.tv_sec;
}
}
#pragma GCC visibility pop
#undef ASSENT_CLOCK_FUNCTION

#endif
