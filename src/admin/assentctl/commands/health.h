// The options of the commands that check this host.
#pragma once

#include "admin/assentctl/command.h"
#include "admin/check/check.h"

namespace assent::ctl {

// Declares --conf and --assent-conf.
void add_conf_options(Arguments& arguments, check::HostChecker& checker);

}  // namespace assent::ctl
