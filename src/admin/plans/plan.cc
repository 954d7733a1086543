#include "admin/plans/plan.h"

#include <assent/causes.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstdlib>

#include "common/base/exit_code.h"
#include "common/base/fd.h"

namespace assent::admin {
namespace {

std::string describe_refusals(const std::vector<Refusal>& refusals) {
    std::string text = "nothing was changed, because ";
    text += refusals.size() == 1 ? "a check has failed:" : "several checks have failed:";
    std::set<std::string> names;
    for (const Refusal& refusal : refusals) {
        text += fmt::format("\n  {}: {}.", refusal.check.name, refusal.message);
        names.insert(refusal.check.name);
    }
    if (std::ranges::all_of(refusals, &Check::can_be_forced, &Refusal::check))
        text += fmt::format("\n  To proceed anyway, add --force={}", fmt::join(names, ","));
    return text;
}

int select_exit_code(const std::vector<Refusal>& refusals) {
    const auto final = std::ranges::find_if_not(refusals, &Check::can_be_forced, &Refusal::check);
    return final == refusals.end() ? Check::kNeedsForce : final->check.exit_code;
}

void ask_for_confirmation() {
    const Fd terminal(::open("/dev/tty", O_RDONLY | O_CLOEXEC));
    if (!terminal || !::isatty(STDERR_FILENO))
        throw Failure(
            "nothing was changed, because there is no terminal on which to ask for "
            "confirmation. Repeat the command with --yes",
            int(ExitCode::usage), ASSENT_CAUSE_NOT_CONFIRMED);
    std::fputs("Type 'yes' to continue: ", stderr);
    char answer[256];
    const ssize_t size = ::read(terminal.get(), answer, sizeof answer);
    if (size <= 0 || std::string_view(answer, size_t(size)) != "yes\n")
        throw Failure("nothing was changed, because the answer was not 'yes'",
                      int(ExitCode::cancelled), ASSENT_CAUSE_NOT_CONFIRMED);
}

}  // namespace

Refused::Refused(std::vector<Refusal> refusals)
    : Failure(describe_refusals(refusals), select_exit_code(refusals)),
      refusals_(std::move(refusals)) {}

bool approve_plan(const Plan& plan, const Consent& consent) {
    std::vector<Refusal> remaining = plan.refusals;
    std::erase_if(remaining, [&](const Refusal& item) { return consent.overrides(item.check); });
    if (!remaining.empty()) throw Refused(std::move(remaining));
    if (consent.is_dry_run) return false;
    for (const Refusal& refusal : plan.refusals)
        std::fprintf(stderr, "Overriding %s: %s.\n", refusal.check.name, refusal.message.c_str());
    for (const std::string& text : plan.consequences) std::fprintf(stderr, "%s\n", text.c_str());
    if (!plan.consequences.empty() && !consent.is_confirmed) ask_for_confirmation();
    return true;
}

void verify_approved_plan(const Plan& plan, const Consent& consent,
                          const std::function<Plan()>& replan) {
    if (plan.consequences.empty() || consent.is_confirmed) return;
    const Plan current = replan();
    approve_plan(current, {.is_dry_run = true, .forced = consent.forced});
    if (current.steps != plan.steps || current.consequences.size() != plan.consequences.size())
        throw Failure(
            "nothing was changed, because the cluster has changed while the command "
            "waited for the answer. Repeat the command",
            int(ExitCode::busy));
}

void begin_step(const std::string& description) {
    static int finished_steps = 0;
    if (const char* limit = std::getenv("ASSENT_STOP_AFTER_STEP");
        limit && std::to_string(finished_steps) == limit)
        ::raise(SIGKILL);
    ++finished_steps;
    std::fprintf(stderr, "%s\n", description.c_str());
}

}  // namespace assent::admin
