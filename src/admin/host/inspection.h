// Observes the hazards on this host that assentd cannot see, because it is not root.
#pragma once

#include "admin/host/deadline.h"
#include "common/base/failure.h"
#include "common/settings/syntax.h"
#include "proto/settings.pb.h"

namespace assent::admin {

// The user that assent-etcd runs as. A group belongs to assent-etcd if this user may attach to it.
inline constexpr char kEtcdUser[] = "assent-etcd";
bool uses_etcd(const Section& settings);

// Returns whether systemd starts `unit` with `target`, which it does not for a masked unit.
bool is_unit_enabled(const std::string& unit, const std::string& target = "multi-user");
// Returns the Unix time at which assent-backup.timer was enabled, or 0 if it is not enabled.
uint64_t find_backup_timer_time_ms();

// Returns corosync's message if corosync would not start with the text `conf`. Succeeds if corosync
// cannot be asked, which requires root, or does not respond before `deadline`. Blocks.
Result<void> test_corosync_conf(const std::string& conf, TimePoint deadline);

// Returns assentd's message if assentd would not start with the ASSENTD_OPTIONS in the text
// `defaults`. Succeeds if that value is empty or uses more syntax than enclosing quotes, or if
// assentd cannot be asked before `deadline`. Blocks.
Result<void> test_daemon_options(const std::string& defaults, TimePoint deadline);

// `settings` are those of the cluster, and `dead_links` come from CorosyncInfo. Omits the facts
// whose files are unreadable. Blocks.
pb::HostInspection inspect_host(const Section& settings,
                                const std::vector<std::pair<uint32_t, uint32_t>>& dead_links);

}  // namespace assent::admin
