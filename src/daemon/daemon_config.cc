// What corosync.conf says, at the start and at each reload: the section assent, the rights, the nodelist.
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "daemon/conf_check.h"
#include "daemon/daemon.h"

namespace assent {

namespace {

constexpr int64_t kLookUpAgainUs = 30'000'000;

// What a person should know of the file beside what corosync made of it. A few lines that corosync has just read.
std::vector<std::string> compare_with_file(const std::string& path, Section& running) {
    if (::access(path.c_str(), F_OK) != 0) return {};  // corosync was given another one
    try {
        if (read_corosync_conf(path, "totem").empty()) return {};  // somebody is writing it
        return stale_keys(read_corosync_conf(path), running);
    } catch (const Failure& failure) {
        return {failure.what()};
    }
}

}  // namespace

// Only a start refuses: whatever a reload brings, a running daemon goes on with what it had.
void Daemon::on_config(Section section) {
    std::vector<std::string> remarks = compare_with_file(options_.conf, section);
    if (!cluster_) {  // no group is open yet
        try {
            take_config(parse_config(section));
        } catch (const Failure& failure) {
            config_.reset();
            if (!waits_) {
                remark(config_remarks_, std::move(remarks));
                throw;
            }
            remarks.insert(remarks.begin(), std::string("assentd waits for this to be fixed: ") + failure.what());
        }
        remark(config_remarks_, std::move(remarks));
        return;
    }
    try {
        DaemonConfig now = parse_config(section);
        const bool news = now.arbiters != config_->arbiters || now.last_man != config_->last_man;
        config_->arbiters = now.arbiters;  // taken over at once
        config_->last_man = now.last_man;
        use_log_level(config_->log_level = now.log_level);
        if (news) tell_arbiters();
        if (take_rights(config_->groups, now.groups)) {
            ASSENT_NOTICE("corosync.conf gives other rights now");
            new_rights_ = true;
        }
        if (new_rights_ || !unknown_names_.empty()) lookup_.start(config_->groups);
        config_->warnings = now.warnings;
        if (!(now == *config_))
            remarks.insert(remarks.begin(),
                           "the section assent of corosync.conf has changed: restart assentd for it to take effect");
    } catch (const Failure& failure) {
        remarks.insert(remarks.begin(),
                       std::string("assentd goes on with what it had, but could not start again: ") + failure.what());
    }
    remark(config_remarks_, std::move(remarks));
}

void Daemon::take_config(DaemonConfig config) {
    for (const std::string& w : config.warnings) ASSENT_WARNING("configuration: %s", w.c_str());
    use_log_level(config.log_level);
    guard_.pause();  // users may be in a directory that is slow
    use_rights(FoundRights(config.groups));
    guard_.beat();
    config_ = std::move(config);
}

void Daemon::use_log_level(int level) {
    if (level < 0) level = own_log_level_;
    if (level == log_level()) return;
    ASSENT_NOTICE("log level: %s", log_level_name(level));
    log_set_level(level);
}

// Who was not known is looked up again: a package may bring its user later, and a directory may be away while the host starts.
void Daemon::follow_rights() {
    if (auto found = lookup_.take()) {
        looked_up_us_ = raw_now_us();
        // A user who is not found any more keeps his rights: the directory may be away.
        if (!std::exchange(new_rights_, false) && found->unknown.size() >= unknown_names_.size()) return;
        const GroupRights before = rights_;
        use_rights(std::move(*found));
        server_->let_everybody_in(rights_.has_others());
        // What was begun with a right, as a watch, ends with it. An application's session needs none.
        server_->close_if([&](const auto& s) { return !applications_.contains(s.id) && before.exceed(rights_, s); },
                          pb::NOT_PERMITTED, "it has fewer rights now, by corosync.conf and the users of this host");
    } else if (!unknown_names_.empty() && !lookup_.busy() && raw_now_us() - looked_up_us_ >= kLookUpAgainUs) {
        lookup_.start(config_->groups);
    }
}

void Daemon::use_rights(FoundRights found) {
    rights_ = std::move(found.rights);
    for (const std::string& text : found.unknown) {
        if (std::find(unknown_names_.begin(), unknown_names_.end(), text) == unknown_names_.end())
            ASSENT_WARNING("configuration: %s", text.c_str());
    }
    if (found.unknown.empty() && !unknown_names_.empty())
        ASSENT_NOTICE("all who have rights are known to this host now");
    unknown_names_ = std::move(found.unknown);
}

void Daemon::on_cluster(const Cluster& cluster) {
    if (!config_) return;
    const std::string id = std::to_string(cluster.local.value);
    const bool listed = cluster.lists(cluster.local);
    const bool first = !cluster_;
    const std::string no_such_node =
        "corosync runs as node " + id +
        " on this host, and the nodelist of corosync.conf has no such node: add it, or restart corosync "
        "if the nodeid was changed";
    if (first && !listed && !waits_) throw Failure(no_such_node, 78);
    const std::string plain = no_secret(*config_, cluster.encrypted);
    if (first && !plain.empty() && !waits_ && !is_unconfigured(cluster.nodes)) throw Failure(plain, 78);
    std::vector<std::string> remarks;
    if (first && !listed) {
        remarks.push_back(no_such_node);
    } else if (first && is_unconfigured(cluster.nodes) && !has_ledgers()) {
        waits_ = true;
        remarks.push_back(
            "corosync runs with one node at a loopback address, as its package configures it: write the "
            "nodelist into corosync.conf on all nodes and restart corosync; assentd waits for that");
    } else if (!first && cluster.local != cluster_->local) {
        const std::string mine = std::to_string(cluster_->local.value);
        remarks.push_back("corosync now runs as node " + id + " on this host, but what assentd has on disk is node " +
                          mine + "'s: it stays out of the cluster until corosync.conf has nodeid " + mine +
                          " here again and corosync was restarted");
    } else if (!listed) {
        remarks.push_back(
            "the nodelist of corosync.conf has no node " + id +
            " any more, which is this host: assentd goes on with the nodelist before. Once the others do not show "
            "this node in 'assentctl members' any more, stop assentd and corosync here. If it is in the file again: "
            "corosync-cfgtool -R on this host");
        listed_ = false;
        tell_nodelist();
    }
    const bool goes_on = remarks.empty() && (!first || plain.empty());
    if (!plain.empty()) remarks.push_back(plain);
    remark(cluster_remarks_, remarks);
    if (!goes_on) return;
    cluster_ = cluster;
    if (first) open_groups();
    open_ = true;
    set_peers();
    listed_ = true;
    tell_nodelist();
    if (first) publish();
}

// The others may drop a node before the reload that takes it out has reached it: then only its file tells.
void Daemon::tell_nodelist() {
    for (auto& [name, group] : groups_) (*group)->on_nodelist(*cluster_, !listed_ || !host_reports_->is_in_file());
}

bool Daemon::has_ledgers() const {
    return std::any_of(config_->groups.begin(), config_->groups.end(), [this](const GroupConfig& g) {
        return ::access((options_.state_dir + "/" + g.name).c_str(), F_OK) == 0;
    });
}

void Daemon::remark(std::vector<std::string>& about, std::vector<std::string> now) {
    for (const std::string& text : now)
        if (std::find(about.begin(), about.end(), text) == about.end()) ASSENT_ERROR("%s", text.c_str());
    if (now.empty() && !about.empty()) ASSENT_NOTICE("corosync.conf is again what this assentd runs with");
    about = std::move(now);
}

std::string Daemon::config_problem() const {
    std::string all;
    for (const auto* remarks : {&cluster_remarks_, &config_remarks_})
        for (const std::string& text : *remarks) all += (all.empty() ? "" : "; ") + text;
    if (const std::string keys = server_->keys_trouble(); !keys.empty())
        all += (all.empty() ? "" : "; ") + std::string("keys of remote clients: ") + keys;
    return all;
}

}  // namespace assent
