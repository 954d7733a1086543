// The entry point of assentctl, which parses the command line, runs one subcommand and prints its
// output.
#pragma once

namespace assent::ctl {

// Runs assentctl with the arguments of main(), and returns the exit code. `libexec_directory` is
// the configured installation directory of its helper programs.
int run_assentctl(int argc, char** argv, const char* libexec_directory);

}  // namespace assent::ctl
