// Recovery instructions that are appended to the error when the ledger cannot be opened.
#pragma once

#include <fmt/format.h>

#include <string>

namespace assent::ledger {

// Returns the instructions for a damaged ledger in `dir`. The precondition comes first, because
// moving the directory away costs this node its vote, and doing so on a majority of the nodes loses
// the cluster's data. The text is short because log lines are limited to 480 bytes.
inline std::string recovery_advice(const std::string& dir) {
    return fmt::format(
        " Nothing was changed. What to do: check the disk and system log. Run 'assentctl status' "
        "on another node. If the group accepts writes, move {} aside on this node (do not delete "
        "it) and restart assentd to resynchronize. If not, leave it in place: it may be the only "
        "copy.",
        dir);
}

}  // namespace assent::ledger
