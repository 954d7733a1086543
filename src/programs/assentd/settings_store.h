// The application of the group that replicates the cluster's settings.
#pragma once

#include <memory>
#include <string>

#include "app/application.h"
#include "ledger/env.h"

namespace assent {

// The file in the store's directory. It contains a sealed pb::SettingsFile.
inline constexpr char kSettingsStoreFile[] = "/settings";

// Opens the store in `directory`, which is created if necessary. A write is a pb::SettingsWrite,
// and every query returns the pb::ClusterSettings. Throws DamagedStore if the file is unusable.
std::unique_ptr<Application> open_settings_store(ledger::Env& env, const std::string& directory);

}  // namespace assent
