// The entry point of assentd. It parses the arguments, forks into the background, opens the log and
// runs the daemon.
#pragma once

namespace assent {

// Runs assentd with the arguments of main() and returns the exit code.
int assentd_main(int argc, char** argv);

}  // namespace assent
