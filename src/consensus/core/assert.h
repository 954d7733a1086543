// An assertion that is also enabled in release builds, so that a node with inconsistent state
// aborts before it sends another message.
#pragma once

#include <cstdio>
#include <cstdlib>

#define ASSENT_ASSERT(condition)                                                                   \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            std::fprintf(stderr, "%s:%d: assertion failed: %s\n", __FILE__, __LINE__, #condition); \
            std::abort();                                                                          \
        }                                                                                          \
    } while (0)
