#include "daemon/group/make_driver.h"

#include "daemon/group/attached/attached_driver.h"
#include "daemon/group/built_in/built_in_driver.h"
#include "daemon/group/subscribers/subscriber_driver.h"

namespace assent {

namespace {

attached::AttachedOptions make_attached_options(const GroupOptions& options,
                                                const restore::Cohort& cohort) {
    attached::AttachedOptions result;
    result.group = options.name;
    result.node = options.node;
    result.incarnation = options.incarnation;
    result.max_write_bytes = options.max_write_bytes;
    result.hang_timeout_us = options.hang_timeout_us;
    result.results_digest_span = options.digest_every;
    result.divergence = options.divergence;
    result.invalid_from = options.invalid_from;
    result.is_retired = std::bind_front(&restore::Cohort::is_retired, &cohort);
    return result;
}

}  // namespace

std::unique_ptr<ApplicationDriver> make_driver(const GroupOptions& options,
                                               const restore::Cohort& cohort,
                                               const DecidedEntryCache& cache, const Ports& ports,
                                               Core& core, DriverCallbacks& callbacks) {
    if (!ports.application)
        return std::make_unique<attached::AttachedDriver>(make_attached_options(options, cohort),
                                                          cache, ports, core, callbacks);
    const BuiltInOptions built_in{options.name, options.node, options.hang_timeout_us,
                                  options.divergence};
    if (options.serves_subscribers)
        return std::make_unique<SubscriberDriver>(built_in, *ports.application, cache, ports, core,
                                                  callbacks);
    return std::make_unique<BuiltInDriver>(built_in, *ports.application, cache, ports, core,
                                           callbacks);
}

}  // namespace assent
