// The version of this build.
#pragma once

namespace assent {

// Returns the string that tools/version printed at build time. Thread-safe.
const char* software_version();

}  // namespace assent
