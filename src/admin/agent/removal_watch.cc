#include "admin/agent/removal_watch.h"

#include <fmt/chrono.h>
#include <fmt/ranges.h>

#include <filesystem>

#include "admin/agent/applier.h"
#include "admin/diagnosis/host/rules.h"
#include "admin/host/system.h"
#include "common/base/files.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "consensus/ledger/offline_ledger.h"
#include "consensus/ledger/state_file.h"

namespace assent::agent {
using namespace admin;
namespace {

constexpr Seconds kConflictLifetime(15);
// A state file has one block, which is padded to a page.
constexpr size_t kMaxStateFileBytes = 1u << 20;
// Limits the memory and the requests that a removed host can cause.
constexpr size_t kMaxAbandonedWrites = 256;

// Returns 0 if the group has no readable ledger.
uint64_t read_ledger_id(const std::string& group) {
    const auto directory = std::filesystem::path(kSettingsCopyPath).replace_filename(group);
    for (const char* name : ledger::StateFile::kNames) {
        const auto bytes = read_file(directory / name, kMaxStateFileBytes);
        if (ledger::StateBlock block; bytes && *bytes &&
                                      decode_state((*bytes)->substr(0, ledger::kBlockBytes),
                                                   block) == ledger::BlockError::none)
            return block.state.ledger.value;
    }
    return 0;
}

// Omits the connected nodes that have this node's settings, and therefore the same removals.
void omit_agreeing_nodes(Nodelist& nodes, uint32_t self) try {
    const auto hosts = read_host_states({.timeout_s = 1, .has_timeout = true});
    std::erase_if(nodes, [&](const pb::NodeIntent& node) {
        return hosts.contains(self) && hosts.contains(node.id()) &&
               hosts.at(self).settings_digest() == hosts.at(node.id()).settings_digest();
    });
} catch (const Failure&) {
    // assentd is not running, so no node is connected.
}

void close_host(const pb::NodeIntent& removal, const std::string& address) {
    const std::string notice = fmt::format(
        "{} has reported that node {} with the ledgers {:016x} was removed at {:%F %T} UTC",
        address, removal.id(), fmt::join(removal.ledger_ids(), ", "),
        fmt::gmtime(std::time_t(removal.removal_ms() / 1000)));
    write_file({.path = settings::kRemovalNoticePath, .contents = notice + "\n"});
    print_progress("Closing this host, because " + notice);
}

pb::AbandonedWrite read_abandoned_write(const std::string& group, const std::string& directory) {
    const ledger::OfflineLedger offline(ledger::posix_env(), directory);
    const EntryId entry = offline.find_last_write();
    pb::AbandonedWrite write;
    write.set_group(group);
    write.set_cluster_high(offline.cluster().high);
    write.set_cluster_low(offline.cluster().low);
    write.set_epoch(entry.position.epoch.value);
    write.set_index(entry.position.index.value);
    write.set_digest(entry.position.digest);
    write.set_epoch_digest(entry.epoch_digest);
    write.set_holder(find_own_id());
    return write;
}

// Returns false if the report must be repeated.
bool send_abandoned_write(const std::string& encoded) {
    pb::Request request;
    pb::AbandonedWrite& write = *request.mutable_new_history()->mutable_abandoned_write();
    if (!write.ParseFromString(encoded)) return true;
    const pb::Reply reply = Session().send_once(write.group(), request, deadline_after(Seconds(2)));
    return reply.code() == pb::DONE || reply.cause() == ASSENT_CAUSE_UNKNOWN_GROUP;
}

pb::RemovalState read_removal_state() {
    const pb::ClusterSettings copy = try_read_settings_copy();
    pb::RemovalState state;
    state.mutable_self()->set_id(find_own_id());
    auto groups = settings::Values(settings::get_values(copy)).list("groups");
    groups.emplace_back(kSettingsGroup);
    for (const std::string& group : groups)
        if (const uint64_t id = read_ledger_id(group)) state.mutable_self()->add_ledger_ids(id);
    for (const pb::NodeIntent& node : list_nodes(read_conf_text(kCorosyncConfPath)))
        state.add_listed_nodes(node.id());
    *state.mutable_removals() = copy.removals();
    state.set_is_closed(settings::is_host_removed());
    return state;
}

}  // namespace

pb::RemovalState RemovalWatch::read_state() {
    pb::RemovalState state = read_removal_state();
    const std::lock_guard lock(mutex_);
    if (state.is_closed())
        for (const std::string& write : abandoned_writes_) state.add_abandoned_writes(write);
    return state;
}

// The renamed ledgers count too, because this host may have joined again before a master had
// received its report.
void RemovalWatch::read_abandoned_ledgers(bool is_closed) {
    std::error_code error;
    const auto parent = std::filesystem::path(kSettingsCopyPath).parent_path();
    for (std::filesystem::directory_iterator entry(parent, error), end; !error && entry != end;
         entry.increment(error)) {
        const std::string name = entry->path().filename();
        const std::string group = name.substr(0, name.find(kReplacedSuffix));
        if ((group == name && !is_closed) || read_directories_.contains(name) ||
            !read_ledger_id(name))
            continue;
        try {
            const pb::AbandonedWrite write = read_abandoned_write(group, entry->path());
            const std::lock_guard lock(mutex_);
            abandoned_writes_.insert(write.SerializeAsString());
        } catch (const Failure& failure) {
            // assentd may not have closed the group yet.
            if (failure.exit_code() == ledger::OfflineLedger::kExitLocked) continue;
            print_progress(fmt::format("Cannot check {} for writes that the cluster lacks: {}",
                                       entry->path().string(), failure.what()));
        }
        read_directories_.insert(name);
    }
}

void RemovalWatch::report_abandoned_writes() {
    const bool is_closed = settings::is_host_removed();
    read_abandoned_ledgers(is_closed);
    if (is_closed) return;
    std::unique_lock lock(mutex_);
    for (const std::string& write : std::set(abandoned_writes_)) {
        lock.unlock();
        const bool is_done = send_abandoned_write(write);
        lock.lock();
        if (is_done) abandoned_writes_.erase(write);
    }
}

void RemovalWatch::poll() {
    pb::AgentRequest request;
    const pb::RemovalState& own = *request.mutable_removal_state() = read_state();
    Nodelist nodes = list_nodes(read_conf_text(kCorosyncConfPath));
    for (const pb::NodeIntent& removal : own.removals()) {
        settings::validate_intent(removal);
        if (!std::ranges::count(nodes, removal.id(), &pb::NodeIntent::id)) nodes.push_back(removal);
    }
    std::erase_if(nodes, is_local_node);
    omit_agreeing_nodes(nodes, own.self().id());
    auto replies = call_agents(nodes, request);
    for (const pb::NodeIntent& node : nodes)
        compare(replies[node.id()].removal_state(), node.addresses(0),
                std::ranges::contains(own.listed_nodes(), node.id()));
}

void RemovalWatch::compare(const pb::RemovalState& other, const std::string& address,
                           bool is_listed) {
    // The state is empty if the other agent has not responded, or has refused the request.
    if (!other.self().id() || other.ByteSizeLong() > settings::kMaxDocumentBytes) return;
    const std::lock_guard lock(mutex_);
    pb::SettingsFile copy;
    const Result<bool> has_copy = settings::read_sealed_file(kSettingsCopyPath, copy);
    const pb::RemovalState own = read_removal_state();
    if (own.is_closed()) return;
    // Without its copy, a listed node cannot tell whether it was added again after a removal.
    if (!(has_copy && *has_copy) && std::ranges::contains(other.listed_nodes(), own.self().id()))
        return;
    const RemovalComparison result = compare_removals(own, other);
    if (result.proof && is_listed) {
        close_host(*result.proof, address);
        return conflicts_.clear();
    }
    if (result.conflict == pb::RemovalConflict::OTHER_CLOSED)
        for (const std::string& write : other.abandoned_writes())
            if (abandoned_writes_.size() < kMaxAbandonedWrites) abandoned_writes_.insert(write);
    const auto previous = conflicts_.extract(other.self().id());
    if (!result.conflict || conflicts_.size() >= settings::kMaxRemovals) return;
    auto& [conflict, expiry] = conflicts_[other.self().id()];
    conflict.set_kind(result.conflict);
    conflict.set_node(other.self().id());
    conflict.set_address(address);
    expiry = deadline_after(kConflictLifetime);
    if (!previous || previous.mapped().first.kind() != conflict.kind())
        print_progress(diagnosis::describe_conflict(conflict) + ". Run 'assentctl check'");
}

void RemovalWatch::report(pb::HostInspection& inspection) {
    const std::lock_guard lock(mutex_);
    std::erase_if(conflicts_, [](const auto& item) { return item.second.second < Clock::now(); });
    for (const auto& [node, item] : conflicts_) *inspection.add_removal_conflicts() = item.first;
}

}  // namespace assent::agent
