// The group, members and keys that the arbiter tests use.
#pragma once

#include <string>

#include "common/net/key_file.h"
#include "consensus/core/types.h"

namespace assent::arbiter {

constexpr ClusterId kGroup{1, 2};
constexpr VoterId kVoter1{NodeId(1), LedgerId(11)}, kVoter2{NodeId(2), LedgerId(22)};

inline net::TlsKey key(char digit) {
    return {std::string(32, digit), std::string(32, char(digit + 1))};
}

}  // namespace assent::arbiter
