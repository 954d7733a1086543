// The result of polling assentd once.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "admin/diagnosis/overview.h"
#include "common/status/status.h"

namespace assent::exporter {

using status::Status;
using Participant = status::ListedParticipant;
// A value that may be unknown.
using Number = std::optional<double>;

struct GroupSample {
    std::string name;
    std::optional<Status> status;
    // The reason why `status` is empty.
    std::string error{};
};

struct Sample {
    std::vector<GroupSample> groups;
    // The reason why `groups` is empty.
    std::string error{};
    int64_t time_ms = 0;  // monotonic clock
    diagnosis::Overview overview{};
};

}  // namespace assent::exporter
