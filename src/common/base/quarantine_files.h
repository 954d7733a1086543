// The names of quarantined data that both assentd and assentctl use.
#pragma once

#include <string_view>

namespace assent {

// The names of quarantine directories start with the first prefix if their data is damaged or
// conflicting, and with the second if a restore has replaced the data.
constexpr std::string_view kQuarantinePrefix = "aside-";
constexpr std::string_view kReplacedDataPrefix = "replaced-";

// Begins the name of each directory with records that were cut off a damaged ledger.
constexpr const char* kCutDirectoryPrefix = "aside-damaged-";

// The files in a quarantine directory. Each name starts with a slash.

// The store of the built-in application.
constexpr const char* kBuiltInStoreDirectory = "/kv";
// The only file in that directory if the group has subscribers instead of a store.
inline constexpr char kSubscriberStoreFile[] = "/applied";
// The snapshot file in which assentd has saved the state of an attached application.
constexpr const char* kRescuedStoreFile = "/application.snapshot";

}  // namespace assent
