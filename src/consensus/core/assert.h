// The core's assertions. A failed assertion prints its condition and aborts the process.
#pragma once

#include <cstdio>
#include <cstdlib>

// An assertion that is also enabled in release builds, so that a node with inconsistent state
// aborts before it sends another message.
#define ASSENT_ASSERT(condition)                                                                   \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            std::fprintf(stderr, "%s:%d: assertion failed: %s\n", __FILE__, __LINE__, #condition); \
            std::abort();                                                                          \
        }                                                                                          \
    } while (0)

// configure sets this to 1 for --enable-debug and --enable-fuzz, and tests/sim/planted.h defines it
// for the simulator.
#ifndef ASSENT_CHECK_PRECONDITIONS
#define ASSENT_CHECK_PRECONDITIONS 0
#endif

// States what the callers of a function guarantee. No input from a peer, a client or a disk may
// violate `condition`. It must have no side effects, because release builds compile it, but do not
// evaluate it.
#define ASSENT_PRECONDITION(condition)                            \
    do {                                                          \
        if (ASSENT_CHECK_PRECONDITIONS) ASSENT_ASSERT(condition); \
    } while (0)
