#include "daemon/group/attached/crash_tracker.h"

#include "consensus/core/text.h"

namespace assent::attached {

namespace {

std::string describe_crash_count(unsigned count) {
    return "the application crashed " + (count == 1 ? "once" : fmt::format("{} times", count));
}

}  // namespace

std::string describe_step(const ports::ApplicationStep& step) {
    std::string text = fmt::format("the confirmed write at index {}", step.position.index);
    if (step.position.step) text += fmt::format(", step {}", step.position.step);
    if (!step.name.empty()) text += fmt::format(" ({})", step.name);
    return text;
}

bool CrashTracker::attribute_crash(const SocketSession& session,
                                   const std::optional<ports::ApplicationStep>& step,
                                   const Core& core, const std::string& group, int64_t now_us) {
    const std::optional<SocketSession::CurrentWrite> current = session.current_write();
    if (!current) return false;
    const IndexRange& unapplied = current->unapplied;
    if (!step)
        last_isolated_index_ = std::max(last_isolated_index_, current->highest_prepare_index);
    if (!step && !unapplied.is_empty()) record_suspected_writes(unapplied);
    if (step) {
        record_stop(*step, core, group, now_us);
    } else if (unapplied.is_empty()) {
        record_crash(current->entry, now_us);
        description_ =
            fmt::format("{} while processing the write at index {}",
                        describe_crash_count(crash_count(current->entry)), current->entry.index);
    } else if (unapplied.first == unapplied.last && session.is_applying_isolated_write()) {
        record_stop({{unapplied.first}}, core, group, now_us);
    } else {
        description_ = fmt::format(
            "the application crashed before it had reported the confirmed writes at indexes {} to "
            "{} as applied; further crashes will identify the cause",
            unapplied.first, unapplied.last);
    }
    return true;
}

void CrashTracker::record_stop(const ports::ApplicationStep& step, const Core& core,
                               const std::string& group, int64_t now_us) {
    last_stop_ = step.position;
    const Position entry =
        core.position_at(last_stop_.index).value_or(Position{{}, last_stop_.index});
    record_crash(entry, now_us);
    description_ = fmt::format(
        "{} while processing {}. If every replica stops there again after a restart, repair the "
        "program or run 'assentctl -g {} repair skip {}'. Otherwise, see 'A command stops every "
        "replica' in the runbook",
        describe_crash_count(crash_count(entry)), describe_step(step), group,
        to_string(last_stop_));
}

}  // namespace assent::attached
