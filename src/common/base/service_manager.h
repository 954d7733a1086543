// The systemd notification protocol for services of Type=notify.
#pragma once

namespace assent {

// Sends `state` to systemd, for example "READY=1", "STOPPING=1" or "WATCHDOG=1". See sd_notify(3).
// Does nothing if NOTIFY_SOCKET is not set, and ignores errors. Thread-safe and non-blocking.
void notify_service_manager(const char* state);

}  // namespace assent
