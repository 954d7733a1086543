// The quorum sections of corosync.conf that assent supports. THE QUORUM DEVICE in assent.conf(5)
// lists them. The functions perform no I/O.
#pragma once

#include <optional>
#include <string>

#include "admin/diagnosis/host/rules.h"
#include "common/settings/config.h"

namespace assent::diagnosis {

// The facts besides corosync.conf that determine the right section.
struct QuorumNeeds {
    bool has_arbiters = false;
    // The setting arbiter_votes is last_man.
    bool has_last_man = false;
    int64_t master_timeout_ms = 0;
    // Pacemaker manages resources, which stop without corosync's quorum.
    bool has_resources = false;
    bool has_crmsh = false;
};

// The first way in which a section differs from all supported ones.
struct Deviation {
    // Completes the phrase "the section is not supported, because".
    std::string reason;
    Severity severity = Severity::warning;
};

// `keys` are all keys of corosync.conf or of cmap. Returns nothing for a supported section.
std::optional<Deviation> find_deviation(const Section& keys, const QuorumNeeds& needs);

// Returns the text of the supported section that suits the nodelist in `keys`.
std::string make_quorum_section(const Section& keys, const QuorumNeeds& needs);

}  // namespace assent::diagnosis
