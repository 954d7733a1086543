#include "daemon/group/make_driver.h"

#include "daemon/group/attached/attached_driver.h"
#include "daemon/group/built_in/built_in_driver.h"
#include "daemon/group/subscribers/subscriber_driver.h"

namespace assent {

std::unique_ptr<ApplicationDriver> make_driver(const GroupOptions& options,
                                               const restore::Cohort& cohort,
                                               const DecidedEntryCache& cache, const Ports& ports,
                                               Core& core, DriverCallbacks& callbacks) {
    if (!ports.application) {
        attached::AttachedOptions attached_options{options};
        attached_options.is_retired = std::bind_front(&restore::Cohort::is_retired, &cohort);
        return std::make_unique<attached::AttachedDriver>(attached_options, cache, ports, core,
                                                          callbacks);
    }
    if (options.serves_subscribers)
        return std::make_unique<SubscriberDriver>(options, *ports.application, cache, ports, core,
                                                  callbacks);
    return std::make_unique<BuiltInDriver>(options, *ports.application, cache, ports, core,
                                           callbacks);
}

}  // namespace assent
