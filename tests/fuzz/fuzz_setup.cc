// Fuzzes the tokens, changes and files that the setup commands receive from other hosts. An
// accepted change must produce valid files, and applying it again must change nothing.
#include "core/assert.h"
#include "settings/keys.h"
#include "programs/assentctl/setup/changes.h"
#include "programs/assentctl/setup/connection.h"
#include "programs/assentctl/setup/local_daemon.h"

namespace {

using namespace assent;
using namespace assent::ctl::setup;

template <typename Fn> bool is_accepted(const Fn& fn) {
    try {
        fn();
        return true;
    } catch (const Failure&) {
        return false;
    }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    const std::string input(reinterpret_cast<const char*>(data), size);
    is_accepted([&] { parse_token(input); });
    is_accepted([&] { parse_group_state(input); });
    pb::SetupReply reply;
    if (!reply.ParseFromString(input) || reply.changes_size() > 16) return 0;
    Changes known;
    for (const pb::SetupChange& change : reply.changes())
        is_accepted([&] { merge_change(known, change); });
    Section settings;
    if (!is_accepted([&] { settings = apply_to_settings({}, known); })) return 0;
    ASSENT_ASSERT(apply_to_settings(settings, known) == settings);
    for (const pb::SetupFile& file : reply.files())
        is_accepted([&] { apply_to_corosync_conf(file.contents(), known, settings); });

    pb::NodeChange node;
    node.set_id(1);
    node.set_name("alpha");
    node.add_addresses("192.0.2.1");
    const std::string conf =
        apply_to_corosync_conf(create_corosync_conf("shop", node), known, settings);
    ASSENT_ASSERT(apply_to_corosync_conf(conf, known, settings) == conf);
    ASSENT_ASSERT(
        is_equivalent(parse_assent_conf(format_settings(settings, ""), "assent.conf"), settings));
    return 0;
}
