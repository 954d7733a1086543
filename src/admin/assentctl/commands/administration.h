// The base of the commands that change a cluster through src/admin/plans.
#pragma once

#include "admin/assentctl/output/output.h"
#include "admin/assentctl/table.h"
#include "admin/connections/connection.h"

namespace assent::ctl {

struct ClusterCommand : Command {
    // The usual advice concerns requests to one group.
    const char* advise(ExitCode) const override { return ""; }
};

struct ChangeCommand : ClusterCommand {
    admin::Consent consent;

    virtual admin::Outcome change(Context& context) = 0;
    Output run(Context& context) override {
        admin::Outcome outcome = change(context);
        if (!outcome.is_executed && !outcome.plan.steps.empty()) outcome.summary.clear();
        return format_outcome(outcome);
    }
};

// The optional argument TOKEN, and its alternative --secret-file.
struct TokenArgument {
    std::string text, secret_file;

    void declare(Arguments& arguments, const char* help);
    // Parses TOKEN, or one line of standard input if it is "-". Throws Failure.
    admin::Token read(const admin::Session& session) const;
};

}  // namespace assent::ctl
