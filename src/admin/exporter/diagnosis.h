// Presents the problems that diagnosis/rules.h finds in the status of a group. All strings are
// plain text, which the status page escapes.
#pragma once

#include <string>
#include <vector>

#include "admin/exporter/sample.h"

namespace assent::exporter {

// The severity of a finding, in ascending order. `busy` is a temporary condition that needs no
// action, such as a node that is catching up.
enum class Severity : uint8_t { good, busy, warning, bad };

// Returns the name of the class in page.css that colours elements of this severity.
const char* css_class(Severity severity);

struct Finding {
    Severity severity = Severity::good;
    // A short title without a final period.
    std::string summary;
    // Complete sentences that give the cause and the recommended action.
    std::string details{};
};

struct Diagnosis {
    // The overall state of the group, which is shown at the top of the page.
    Finding headline;
    // The individual problems, most severe first.
    std::vector<Finding> findings{};
};

// Returns the problems that the group's status reveals. A missing status is reported in the
// headline.
Diagnosis diagnose(const GroupSample& group);
// Returns the condition of one member. Its summary is a short label such as "healthy",
// "unreachable" or "catching up".
Finding diagnose_member(const Member& member);
// Returns the member's name in the nodelist, or a label such as "node 3" if it has no name.
std::string display_name(const Member& member);

}  // namespace assent::exporter
