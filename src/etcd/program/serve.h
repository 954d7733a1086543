// Assembles and runs the server.
#pragma once

#include <vector>

#include "common/base/fd.h"
#include "etcd/program/config.h"

namespace assent::etcd {

// Checks the users file and the TLS files. Throws Failure with the exit code kExitConfig.
void check_referenced_files(const Config& config);

// Serves clients until SIGTERM or SIGINT arrives. Throws Failure after a fatal error.
void serve(const Config& config, std::vector<Fd> inherited_sockets);

}  // namespace assent::etcd
