// Fuzzes what the agent and the administrative commands receive from other hosts and from backups.
// The first byte selects the kind of input. Only a Failure may reject it. Accepted settings must
// produce valid files, and applying them again must change nothing.
#include "admin/plans/join.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "consensus/core/assert.h"
#include "input.h"

namespace {

using namespace assent;
using namespace assent::admin;

template <typename Fn> bool is_accepted(const Fn& fn) {
    try {
        fn();
        return true;
    } catch (const Failure&) {
        return false;
    }
}

pb::NodeIntent make_first_node() {
    pb::NodeIntent node;
    node.set_id(1);
    node.set_name("alpha");
    node.add_addresses("192.0.2.1");
    return node;
}

// Returns whether the document is valid.
bool check_document(const pb::ClusterSettings& document) {
    if (document.nodes_size() > 16 || !is_accepted([&] { settings::validate_document(document); }))
        return false;
    const Section values = settings::get_values(document);
    ASSENT_ASSERT(parse_assent_conf(format_assent_conf(values), "export") == values);
    const std::string conf =
        apply_intents(create_corosync_conf("shop", make_first_node()), document, 1);
    ASSENT_ASSERT(apply_intents(conf, document, 1) == conf);
    for (const pb::NodeIntent& node : list_nodes(conf))
        ASSENT_ASSERT(node.id() == 1 || settings::find_intent(document, node.id()));
    return true;
}

// The input is a document, a request that an agent receives, and that agent's corosync.conf.
void check_request(fuzz::Input& input) {
    pb::ClusterSettings document;
    pb::AgentRequest request;
    if (!document.ParseFromString(std::string(input.piece())) || !check_document(document) ||
        !request.ParseFromString(std::string(input.piece())))
        return;
    pb::RemovalState own;
    *own.mutable_self() = make_first_node();
    *own.mutable_removals() = document.removals();
    // No removal can be proven to a host without a ledger.
    ASSENT_ASSERT(!compare_removals(own, request.removal_state()).proof);
    is_accepted([&] {
        for (const auto& intent : request.change().intents()) settings::validate_intent(intent);
        merge_intents(document, request.change());
    });
    if (!check_document(document)) return;
    is_accepted([&] { apply_intents(std::string(input.rest()), document, 1); });
    IntentWatch watch;
    for (const int hours : {0, 1})
        watch.expire(document, {make_first_node()}, TimePoint(std::chrono::hours(hours)));
    ASSENT_ASSERT(check_document(document));
}

// The input is a document, and the rest of the reply that a new node receives.
void check_offer(fuzz::Input& input, bool replaces_node) {
    JoinFacts facts;
    ClusterFacts& cluster = facts.cluster;
    pb::AgentReply offer;
    if (!cluster.document.ParseFromString(std::string(input.piece())) ||
        !offer.ParseFromString(std::string(input.rest())) || cluster.document.nodes_size() > 16)
        return;
    for (const auto& file : offer.files())
        put_file(facts.files, file.path(), file.mode(), file.contents());
    put_document(facts.files, cluster.document);
    for (const std::string& json : offer.statuses())
        cluster.groups.push_back(status::parse_status(json).value_or(status::Status()));
    cluster.corosync_conf = find_contents(facts.files, kCorosyncConfPath);
    facts.local = make_first_node();
    is_accepted([&] {
        cluster.nodes = list_nodes(cluster.corosync_conf);
        if (!cluster.nodes.empty()) plan_join(facts, {{}, replaces_node});
    });
}

void check_saved_settings(fuzz::Input& input) {
    pb::ClusterSettings document;
    if (!document.ParseFromString(std::string(input.piece()))) return;
    HostFiles files;
    put_document(files, document);
    for (const char* path : {kAssentConfPath, kCorosyncConfPath})
        put_file(files, path, 0600, std::string(input.piece()));
    if (!is_accepted([&] { files = adapt_saved_settings(files).files; })) return;
    ASSENT_ASSERT(adapt_saved_settings(files).notices.empty());
    if (check_document(get_document(files)))
        is_accepted([&] { plan_creation({}, make_first_node(), files, {}); });
}

void check_text(const std::string& text) {
    is_accepted([&] { parse_token(text); });
    if (pb::SettingsFile file; settings::unseal_message(text, file))
        check_document(file.settings());
    if (pb::AgentState state; state.ParseFromString(text))
        ASSENT_ASSERT(settings::unseal_message(settings::seal_message(state), state));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    fuzz::Input input(data, size);
    const uint8_t selector = input.byte();
    switch (selector % 4) {
        case 0: check_request(input); break;
        case 1: check_offer(input, selector & 4); break;
        case 2: check_saved_settings(input); break;
        default: check_text(std::string(input.rest()));
    }
    return 0;
}
