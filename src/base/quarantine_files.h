// The names of the files in a quarantine directory that both assentd and assentctl use. Each name
// starts with a slash.
#pragma once

namespace assent {

// The store of the built-in application.
constexpr const char* kBuiltInStoreDirectory = "/kv";
// The snapshot file in which assentd has saved the state of an attached application.
constexpr const char* kRescuedStoreFile = "/application.snapshot";

}  // namespace assent
