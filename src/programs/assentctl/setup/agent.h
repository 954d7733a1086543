// The program of assent-agent.service, which runs as root on every node because assentd may not
// write to /etc. It exchanges changes with the other nodes, and serves the holders of join tokens.
#pragma once

#include <string>

#include "programs/assentctl/setup/system.h"

namespace assent::ctl::setup {

// Runs until a signal terminates the process, which is safe at any time. Throws Failure if the host
// is not set up or the port is in use.
[[noreturn]] void run_agent();

// Records a new join token on this host, and returns its text. Throws Failure on error.
std::string issue_token(Seconds lifetime);

}  // namespace assent::ctl::setup
