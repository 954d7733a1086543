// Checks the messages of exceptions.
#pragma once

#include <gtest/gtest.h>

#include <functional>

#include "common/base/failure.h"

namespace assent {

// Returns the message of the Failure that `action` throws, or an empty string.
inline std::string catch_failure(const std::function<void()>& action) try {
    action();
    return "";
} catch (const Failure& failure) {
    return failure.what();
}

// Expects `statement` to throw a Failure whose message contains `part`.
#define EXPECT_FAILURE(statement, part) \
    EXPECT_PRED_FORMAT2(testing::IsSubstring, part, catch_failure([&] { statement; }))

}  // namespace assent
