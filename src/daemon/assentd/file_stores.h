// The built-in applications whose whole state is one small file: that of the cluster's settings,
// and that of a group of subscribers.
#pragma once

#include <memory>
#include <string>

#include "consensus/ledger/env.h"
#include "daemon/app/application.h"

namespace assent {

// The file in the store's directory. It contains a sealed pb::SettingsFile.
inline constexpr char kSettingsStoreFile[] = "/settings";

// Opens the store in `directory`, which is created if necessary. A write is a pb::SettingsWrite,
// and every query returns the pb::ClusterSettings. Throws DamagedStore if the file is unusable.
std::unique_ptr<Application> open_settings_store(ledger::Env& env, const std::string& directory);

// Likewise opens the store of a group with `application: subscribers`, which records only its
// applied index and its cluster. It accepts every write of up to `max_write_bytes`, and saves the
// index after each `save_interval_bytes` of entries, so that the ledger can drop them.
std::unique_ptr<Application> open_subscriber_store(ledger::Env& env, const std::string& directory,
                                                   uint64_t max_write_bytes,
                                                   uint64_t save_interval_bytes);

}  // namespace assent
