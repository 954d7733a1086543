// Selects the driver for a group's kind of application. No other code in this directory includes
// the headers of a particular kind, which tools/layers enforces.
#pragma once

#include <memory>

#include "daemon/group/driver/application_driver.h"
#include "daemon/group/options.h"
#include "daemon/group/restore/cohort.h"

namespace assent {

// The application is attached unless `ports` has a thread for it. All arguments except `options`
// and `ports` must outlive the driver, as must the objects to which `ports` refers.
std::unique_ptr<ApplicationDriver> make_driver(const GroupOptions& options,
                                               const restore::Cohort& cohort,
                                               const DecidedEntryCache& cache, const Ports& ports,
                                               Core& core, DriverCallbacks& callbacks);

}  // namespace assent
