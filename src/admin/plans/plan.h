// The form that all administrative commands share. A command collects facts, derives a plan from
// them without I/O, passes the plan to approve_plan(), and only then changes anything.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

#include "common/base/failure.h"

namespace assent::admin {

// A precondition of a command. Each command declares its checks as constants.
struct Check {
    // A stable name, such as "only-copy". It appears in JSON, and is the argument of --force.
    const char* name = "";
    // The exit code of a refusal. Only a check with kNeedsForce can be overridden.
    int exit_code = kNeedsForce;

    static constexpr int kNeedsForce = 107;
    bool can_be_forced() const { return exit_code == kNeedsForce; }
};

// A check that has failed.
struct Refusal {
    Check check;
    // What is wrong and what to do, without a final period. approve_plan() mentions --force.
    std::string message;
};

struct Plan {
    std::vector<Refusal> refusals;
    // What the command will do, in order.
    std::vector<std::string> steps;
    // What the operator may not expect or cannot undo. Any consequence requires a confirmation.
    std::vector<std::string> consequences;

    void refuse(const Check& check, std::string message) {
        refusals.push_back({check, std::move(message)});
    }
};

// The options --dry-run, --yes and --force.
struct Consent {
    bool is_dry_run = false;
    bool is_confirmed = false;
    // The names of the checks to override.
    std::set<std::string> forced;

    bool overrides(const Check& check) const {
        return check.can_be_forced() && forced.contains(check.name);
    }
};

// Thrown if a command has changed nothing because checks have failed.
class Refused : public Failure {
  public:
    // `refusals` must not be empty.
    explicit Refused(std::vector<Refusal> refusals);
    const std::vector<Refusal>& refusals() const { return refusals_; }

  private:
    std::vector<Refusal> refusals_;
};

// The result of a command.
struct Outcome {
    Plan plan;
    // False after a dry run.
    bool is_executed = false;
    // The result and any next steps, in complete sentences.
    std::string summary;
    // The nodes that may still grant access that the command has withdrawn.
    std::vector<std::string> unconfirmed_nodes{};

    // A command whose work is already done must have a plan without steps.
    bool has_changed() const { return is_executed && !plan.steps.empty(); }
};

// Returns whether the command should now execute `plan`, which is false for a dry run. Throws
// Refused unless `consent` overrides all refusals. Prints the overridden refusals and the
// consequences to standard error, and asks on the terminal unless `consent` confirms them. Throws
// Failure if the operator declines or there is no terminal.
bool approve_plan(const Plan& plan, const Consent& consent);

// Throws if the plan that `replan` makes from current facts is refused or has other steps. Does
// nothing unless approve_plan() has waited for the operator's answer, which can take long.
void verify_approved_plan(const Plan& plan, const Consent& consent,
                          const std::function<Plan()>& replan);

// Reports on standard error that a step begins. If the environment variable ASSENT_STOP_AFTER_STEP
// is N, the process kills itself when step N + 1 would begin, so that tests can interrupt a command
// after every step.
void begin_step(const std::string& description);

}  // namespace assent::admin
