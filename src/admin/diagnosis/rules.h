// The rules that derive findings from the reports of assentd. The rules that need a host's files or
// its corosync are in host/rules.h. The functions perform no I/O.
#pragma once

#include "admin/diagnosis/facts.h"
#include "admin/diagnosis/finding.h"

namespace assent::diagnosis {

// Returns the finished list of findings, including those of the hosts' checks.
Findings find_problems(const Facts& facts);

// Returns the unfinished findings of one of `facts.groups`, without those that `known` explains.
Findings find_group_problems(const status::Status& status, const Facts& facts,
                             const Findings& known);

// The condition of one voter or observer.
struct ParticipantCondition {
    enum class Kind : uint8_t { healthy, catching_up, unhealthy, unreachable } kind;
    // A few words, such as "no application".
    std::string label;
};
ParticipantCondition classify_participant(const status::Participant& participant);

}  // namespace assent::diagnosis
