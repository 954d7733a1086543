// The entry point of assentctl, which parses the command line, runs one command and prints its
// output.
#pragma once

#include "admin/assentctl/output/output.h"

namespace assent::ctl {

// Runs the command that `words` select, and returns what is left to print.
Printout run_command_line(std::vector<std::string> words, Context& context);

// Runs assentctl with the arguments of main(), and returns the exit code. `libexec_directory` is
// the configured installation directory of its helper programs.
int run_assentctl(int argc, char** argv, const char* libexec_directory);

}  // namespace assent::ctl
