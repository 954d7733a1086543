// Declares the class that implements find_problems(). Only the *findings.cc files include it.
#pragma once

#include "admin/assentctl/check/findings.h"
#include "admin/assentctl/check/split_findings.h"

namespace assent::ctl {

// The "slow-token" finding is reported if corosync takes longer than this to detect a dead host.
constexpr uint32_t kMaxFailureDetectionMs = 3'000;
constexpr const char* kCopyAndReload =
    "copy one corosync.conf to all nodes, then run: corosync-cfgtool -R";

// Like diagnosis::join_list(), but escapes the result for a terminal.
std::string join_list(const std::vector<std::string>& items);

uint32_t sum_node_votes(const std::vector<Node>& nodes);

// Returns every entry of the nodelist. If a node's ID would be generated from a host name, it is
// returned as 0.
std::vector<Node> list_all_nodes(const Section& keys);

// Returns the effective configuration. It consists of corosync's keys, but the 'assent' section
// comes from assent.conf if that file is in use.
Section effective_conf(const Facts& facts);

// Runs the checks in a fixed order, because later checks omit findings that earlier ones explain.
// `facts` must outlive the object.
class ProblemFinder {
  public:
    explicit ProblemFinder(const Facts& facts)
        : facts_(facts), conf_(effective_conf(facts)), nodes_(list_all_nodes(conf_)) {}

    // Returns all findings, the most severe first. Call it only once.
    std::vector<Finding> run();

  private:
    void add(const char* id, Severity severity, std::string consequence, std::string cause,
             std::string remedy);
    bool has_finding(const std::string& id) const;

    // These functions are defined in quorum_findings.cc.
    void check_two_node();
    ClusterSetup current_setup() const;
    ClusterSetup pending_setup(const Section& file) const;
    void check_splits();
    bool has_tie_breaker_conflict() const;
    void check_quorum_provider();
    void check_device_votes();
    void check_device_conflicts();
    void check_fixed_device_votes();
    void check_device_with_pcs();
    void check_silent_device();
    void check_expected_votes();
    void check_last_man_standing();
    void check_encryption();
    void check_token_timeout();
    void check_qnetd_cluster_name();
    void check_arbiter_placement();

    // These functions are defined in config_findings.cc.
    DaemonConfig parse_config_or_defaults() const;
    void check_corosync_conf();
    void check_assent_conf();
    void check_reloads(const Section& running);
    std::optional<std::string> address_in_use(NodeId id, uint32_t link) const;
    std::optional<std::string> address_in_use(const std::string& configured, uint32_t link) const;
    void check_name_resolution();
    void check_address_changes(const Section& file, const Section& running);
    void check_unapplied_changes(const Section& file, const Section& running);
    void check_host_differences();

    // These functions are defined in host_findings.cc.
    std::string name_node(uint32_t id) const;
    void check_inspection(const std::string& host, const pb::HostInspection& found);
    void check_hosts();
    void check_backups();

    // These functions are defined in daemon_findings.cc.
    void check_daemon();
    void check_groups();
    void check_cpg_groups();
    bool is_member(uint64_t node) const;
    diagnosis::HostFacts describe_host() const;

    const Facts& facts_;
    // The configuration of the running corosync, or the contents of the file if corosync is
    // unavailable.
    const Section conf_;
    const std::vector<Node> nodes_;
    std::vector<Finding> findings_;
};

}  // namespace assent::ctl
