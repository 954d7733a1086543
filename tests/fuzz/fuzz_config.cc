// Parses any text as a corosync.conf and as an assent.conf. Each must be accepted or rejected with
// a Failure, in bounded memory. Accepted settings must keep their meaning when they are exported.
#include <cstddef>
#include <cstdint>

#include "common/base/failure.h"
#include "common/settings/config.h"
#include "common/settings/syntax.h"
#include "consensus/core/assert.h"
#include "heap_bound.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    using namespace assent;
    const std::string text(reinterpret_cast<const char*>(data), size);
    const fuzz::HeapBound bound((64u << 10) + 512 * size);
    try {
        parse_corosync_conf(text);
    } catch (const Failure& failure) {
        ASSENT_ASSERT(failure.exit_code() == 78 && std::string(failure.what()).size() <= 8192);
    }
    Section settings;
    try {
        settings = parse_assent_conf(text, "assent.conf");
        const DaemonConfig config = parse_config(settings);
        ASSENT_ASSERT(!config.groups.empty() && config.port != 0 &&
                      config.master_timeout_ms > config.heartbeat_ms);
    } catch (const Failure& failure) {
        ASSENT_ASSERT(failure.exit_code() == 78 && std::string(failure.what()).size() <= 8192);
        return 0;
    }
    ASSENT_ASSERT(settings == parse_assent_conf(format_assent_conf(settings), "export"));
    return 0;
}
