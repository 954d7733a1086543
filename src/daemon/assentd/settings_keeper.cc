#include "daemon/assentd/settings_keeper.h"

#include <fmt/ranges.h>

#include "common/base/clock.h"
#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/base/quarantine_files.h"
#include "common/base/scoped_signal_block.h"
#include "common/net/key_file.h"
#include "common/net/token_key.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"
#include "consensus/core/text.h"
#include "consensus/ledger/directory.h"
#include "daemon/assentd/file_stores.h"

namespace assent {
namespace {

constexpr int64_t kSettingsTimeoutUs = 2'000'000;
constexpr int64_t kSettingsRetryUs = 100'000;
// The third periodic review exceeds this time, which allows for an election.
constexpr int64_t kPermissionsGraceUs = 2'500'000;

std::string digest_permissions(const pb::ClusterSettings& document) {
    return net::digest_secret(fmt::format("{}", fmt::join(settings::list_access(document), "\n")));
}

std::string make_copy_path(const DaemonOptions& options) {
    return options.state_dir + "/" + settings::kCopyName;
}

NodeSettings combine_settings(const Section& file, pb::ClusterSettings document,
                              bool is_provisional, const std::string& source) {
    Section values = settings::select_host_settings(file);
    values.merge(settings::get_values(document));
    DaemonConfig config = parse_config(values, source);
    return {std::move(document), is_provisional, std::move(values), std::move(config)};
}

Section read_valid_file(const std::string& path) {
    Section file = read_assent_conf(path);
    settings::validate_settings(file, path);
    return file;
}

NodeSettings read_initial_settings(const DaemonOptions& options) {
    const Section file = read_valid_file(options.assent_conf);
    pb::ClusterSettings document;
    settings::set_values(document, settings::select_cluster_settings(file));
    if (file.contains("initial_keys")) {
        const auto keys = net::read_keys(file.at("initial_keys"));
        if (!keys) throw Failure("initial_keys: " + keys.error(), kExitConfig);
        for (const net::TlsKey& key : *keys)
            settings::add_key(document, key.identity, key.secret, 0);
    }
    document.set_version(document.ByteSizeLong() > 0);
    NodeSettings initial = combine_settings(file, document, true, options.assent_conf);
    settings::validate_document(document);
    // The file may be outdated, so its permissions must not apply to data that the cluster sends.
    initial.config.admins.clear();
    for (GroupConfig& group : initial.config.groups)
        group.status = group.read = group.write = group.admin = {};
    return initial;
}

}  // namespace

NodeSettings read_node_settings(const DaemonOptions& options) {
    const std::string store = fmt::format("{}/{}{}{}", options.state_dir, kSettingsGroup,
                                          kBuiltInStoreDirectory, kSettingsStoreFile);
    pb::ClusterSettings newest;
    for (const std::string& path : {make_copy_path(options), store}) {
        settings::refuse_unknown_format(path);
        pb::SettingsFile file;
        if (const Result<bool> read = settings::read_sealed_file(path, file); !read)
            ASSENT_WARNING("ignoring a copy of the settings: {}", read.error());
        else if (file.settings().version() > newest.version())
            newest = file.settings();
    }
    if (!newest.version()) return read_initial_settings(options);
    return combine_settings(read_valid_file(options.assent_conf), newest, false,
                            options.assent_conf);
}

SettingsKeeper::SettingsKeeper(Loop& loop, ledger::Env& env, const DaemonOptions& options,
                               std::function<void()> on_change)
    : loop_(loop), env_(env), options_(options), on_change_(std::move(on_change)),
      settings_(read_node_settings(options)),
      permissions_digest_(digest_permissions(settings_.document)) {}

uint32_t SettingsKeeper::digest() const { return crc32c(settings_.document.SerializeAsString()); }

std::vector<std::string> SettingsKeeper::list_problems() const {
    std::vector<std::string> problems{file_problem_, cluster_problem_, copy_problem_};
    std::erase(problems, "");
    if (has_outdated_permissions_) problems.emplace_back(kOutdatedPermissions);
    return problems;
}

void SettingsKeeper::reload() try {
    ASSENT_NOTICE("reloading {}", options_.assent_conf);
    const Section file = read_valid_file(options_.assent_conf);
    settings_ = settings_.is_provisional
                    ? read_initial_settings(options_)
                    : combine_settings(file, settings_.document, false, options_.assent_conf);
    if (const auto ignored = settings::list_ignored_keys(file, settings_.values); !ignored.empty())
        ASSENT_WARNING(
            "ignoring {} in {}, because the cluster has its own values. Change them "
            "with 'assentctl config'",
            fmt::join(ignored, ", "), options_.assent_conf);
    file_problem_.clear();
    on_change_();
} catch (const Failure& failure) {
    file_problem_ =
        fmt::format("assentd is still using its previous settings, but would fail to restart: {}",
                    failure.what());
    on_change_();
}

void SettingsKeeper::review_permissions(const pb::Hosts& hosts) {
    if (settings_.is_provisional) return;
    const int64_t now_us = raw_now_us();
    const uint64_t version = settings_.document.version();
    for (int i = 1; i < hosts.hosts_size(); ++i)
        if (pb::HostState state; state.ParseFromString(hosts.hosts(i).state()))
            peer_permissions_.observe(hosts.hosts(i).node(), state, version, is_current_, now_us);
    peer_permissions_.dismiss_adopted(version, permissions_digest_);
    const int64_t pending_since_us = peer_permissions_.pending_since_us();
    // The read either delivers the peer's permissions, or proves that they are obsolete.
    if (pending_since_us != kNever && step_ == Step::done) step_ = Step::read_current;
    is_in_doubt_ |= pending_since_us != kNever;
    has_outdated_permissions_ = pending_since_us < now_us - kPermissionsGraceUs;
}

bool SettingsKeeper::trust_local_copy() {
    if (settings_.is_provisional) return false;
    if (!accepts_keys()) ASSENT_WARNING("accepting keys that may be outdated, as requested");
    is_trusted_ = true;
    peer_permissions_.dismiss_before(raw_now_us());
    has_outdated_permissions_ = false;
    return true;
}

void SettingsKeeper::prepare_recovery() {
    if (!settings::cancel_removals(settings_.document)) return;
    is_current_ = false;
    step_ = Step::read_current;
    on_change_();
}

// After each applied entry, the keeper reads this node's store, which needs no quorum, and then the
// master's, which also corrects a copy that is ahead of a ledger that has lost writes.
void SettingsKeeper::follow(Group& group, const std::function<pb::Hosts()>& list_hosts) {
    const Replica& replica = group.replica();
    if (!group.cluster() || (step_ == Step::done && replica.applied() == followed_index_) ||
        raw_now_us() < next_request_us_)
        return;
    if (std::exchange(followed_index_, replica.applied()) != replica.applied())
        step_ = Step::read_local;
    if (step_ != Step::read_local && !replica.master()) return;
    pb::Request request;
    request.set_id(++last_request_id_);
    request.set_deadline_ms(kSettingsTimeoutUs / 2000);
    next_request_us_ = raw_now_us() + kSettingsRetryUs;
    if (step_ != Step::write) {
        request.mutable_read()->set_level(step_ == Step::read_local ? pb::LEVEL_LOCAL
                                                                    : pb::LEVEL_LINEARIZABLE);
    } else if (confirmed_version_ || may_initialize(list_hosts())) {
        pb::SettingsWrite write;
        write.set_expected_version(confirmed_version_);
        *write.mutable_settings() = settings_.document;
        write.mutable_settings()->set_version(std::max<uint64_t>(settings_.document.version(), 1) +
                                              1);
        const ClientId client = group.create_client_id();
        request.mutable_client()->set_creation_index(client.creation_index.value);
        request.mutable_client()->set_random(client.random);
        request.set_sequence(1);
        request.set_first_unanswered(1);
        request.mutable_write()->set_data(write.SerializeAsString());
    } else {
        return;
    }
    last_request_us_ = raw_now_us();
    next_request_us_ = last_request_us_ + kSettingsTimeoutUs;
    loop_.defer([] {});
    group.on_request(kSession, std::move(request));
}

// The first settings of a ledger are the newest ones that any connected node has.
bool SettingsKeeper::may_initialize(const pb::Hosts& hosts) {
    cluster_problem_.clear();
    for (const pb::Host& host : hosts.hosts()) {
        pb::HostState state;
        if (!state.ParseFromString(host.state()) || !state.run() ||
            state.settings_version() > settings_.document.version())
            return false;
        if (state.settings_version() < settings_.document.version() ||
            state.settings_digest() == digest())
            continue;
        cluster_problem_ = fmt::format(
            "the cluster has no settings yet, because the initial settings of this node and "
            "{:node} differ. Make {} equal, and run: systemctl reload assentd",
            NodeId(host.node()), options_.assent_conf);
        return false;
    }
    return true;
}

void SettingsKeeper::handle_reply(const pb::Reply& reply) {
    loop_.defer([this, reply] {
        if (reply.id() == last_request_id_) advance(reply);
    });
}

void SettingsKeeper::advance(const pb::Reply& reply) {
    pb::ClusterSettings document;
    const bool is_done = reply.code() == pb::DONE &&
                         (step_ == Step::write || document.ParseFromString(reply.result()));
    next_request_us_ = is_done ? 0 : raw_now_us() + kSettingsRetryUs;
    if (step_ != Step::read_current) {
        step_ = Step::read_current;
        // A node without a copy may be replaying old versions.
        if (is_done && !settings_.is_provisional &&
            document.version() > settings_.document.version())
            adopt(std::move(document), false);
    } else if (is_done) {
        confirmed_version_ = document.version();
        if (!confirmed_version_ ||
            (expects_loss_ && confirmed_version_ < settings_.document.version())) {
            step_ = Step::write;
            return;
        }
        step_ = Step::done;
        expects_loss_ = false;
        adopt(std::move(document), true);
    }
}

void SettingsKeeper::adopt(pb::ClusterSettings document, bool is_current) try {
    const bool is_new = settings_.is_provisional ||
                        document.SerializeAsString() != settings_.document.SerializeAsString();
    if (!is_new && !is_current) return;
    is_in_doubt_ = false;
    if (!is_new && is_current_) return peer_permissions_.dismiss_before(last_request_us_);
    settings_ = combine_settings(settings_.values, std::move(document), false,
                                 "the cluster's settings and " + options_.assent_conf);
    permissions_digest_ = digest_permissions(settings_.document);
    if (is_current) peer_permissions_.dismiss_before(last_request_us_);
    ASSENT_INFO("using version {} of the cluster's settings", settings_.document.version());
    cluster_problem_.clear();
    is_current_ |= is_current;
    is_copy_outdated_ = true;
    save_copy();
    on_change_();
} catch (const Failure& failure) {
    // The previous settings may contain keys that have been revoked.
    is_current_ = is_trusted_ = false;
    cluster_problem_ = fmt::format("{}. Correct the conflict, and restart assentd", failure.what());
    on_change_();
}

void SettingsKeeper::save_copy() {
    if (copy_write_.valid()) {
        if (copy_write_.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return;
        const Result<void> written = copy_write_.get();
        is_copy_outdated_ |= !written;
        copy_problem_ = written ? "" : "cannot save the settings: " + written.error();
    }
    if (!is_copy_outdated_) return;
    pb::SettingsFile file;
    *file.mutable_settings() = settings_.document;
    const ScopedSignalBlock blocked;
    try {
        copy_write_ = std::async(std::launch::async, ledger::replace_file_durably, std::ref(env_),
                                 make_copy_path(options_), settings::seal_message(file));
        is_copy_outdated_ = false;
    } catch (const std::system_error&) {
        // No thread is available, so the next call retries.
    }
}

}  // namespace assent
