// The names of quarantined data that both assentd and assentctl use.
#pragma once

namespace assent {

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
