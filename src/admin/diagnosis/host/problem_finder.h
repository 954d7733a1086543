// Declares the class that implements check_host(). Only this directory's sources include it.
#pragma once

#include "admin/diagnosis/host/rules.h"
#include "common/settings/config.h"

namespace assent::diagnosis {

uint32_t sum_node_votes(const std::vector<Node>& nodes);

// Runs the checks in a fixed order, because later checks omit findings that earlier ones explain.
// `facts` must outlive the object.
class ProblemFinder {
  public:
    explicit ProblemFinder(const HostFacts& facts);

    // Call it only once.
    pb::HostCheck run();

  private:
    // Adds a finding that every host derives by itself.
    void add(const char* id, Severity severity, std::string cause, std::string remedy,
             status::Nodes nodes = {});
    // Adds a finding that only this host can observe.
    void add_local(const char* id, Severity severity, std::string cause, std::string remedy);

    // These functions are defined in quorum_findings.cc.
    void check_quorum_section();
    void check_device_with_pcs();
    void check_silent_device();
    void check_expected_votes();
    void check_encryption();
    void check_arbiter_placement();

    // These functions are defined in config_findings.cc.
    DaemonConfig parse_config_or_defaults() const;
    void check_corosync_conf();
    void check_assent_conf();
    std::optional<std::string> address_in_use(NodeId id, uint32_t link) const;
    std::vector<std::string> list_address_changes(const Section& file) const;
    void check_loaded_conf(const Section& file, const Section& running);
    void check_host_differences();

    // These functions are defined in host_findings.cc.
    void check_corosync();
    void check_inspection(uint32_t node, const pb::HostInspection& found);
    void check_links(const std::map<uint32_t, pb::HostInspection>& inspections);
    void check_hosts();
    void check_cpg_groups();

    const HostFacts& facts_;
    // The configuration of the running corosync, or the contents of the file if corosync is
    // unavailable.
    const Section conf_;
    const std::vector<Node> nodes_;
    status::Names names_;
    Findings findings_;
};

}  // namespace assent::diagnosis
