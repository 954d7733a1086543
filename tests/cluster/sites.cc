// Adds simulated sites to the local arbiter, and connects their nodes with the real protocol.
//
// usage: assent-test-sites NAME:NODES...
//
// NODES has one letter for each of up to five nodes:
//   s  reports a healthy cluster
//   b  reports the advice no-backup
//   f  reports the warning disk-full
//   m  reports the warning node-missing
//   l  reports the danger data-lost
//   o  reports the outage no-writes
//   -  does not connect
#include <fmt/format.h>

#include <list>

#include "arbiter/connection/arbiter_client.h"
#include "common/base/descriptors.h"
#include "tests/support/enrollment.h"

namespace assent {
namespace {

constexpr const char* kNodeNames[] = {"alpha", "beta", "gamma", "delta", "epsilon"};

status::Verdict make_verdict(char kind) {
    using status::ClusterState, status::Severity;
    switch (kind) {
        case 'b': return {ClusterState::healthy, {{"no-backup", Severity::advice}}};
        case 'f': return {ClusterState::degraded, {{"disk-full", Severity::warning}}};
        case 'm': return {ClusterState::degraded, {{"node-missing", Severity::warning}}};
        case 'l': return {ClusterState::danger, {{"data-lost", Severity::danger}}};
        case 'o': return {ClusterState::outage, {{"no-writes", Severity::outage}}};
        default: return {ClusterState::healthy};
    }
}

class SimulatedNode {
  public:
    SimulatedNode(Loop& loop, const net::TlsKey& key, const std::string& site,
                  const std::string& kinds, uint32_t id)
        : loop_(loop),
          client_(
              loop, "127.0.0.1:5409", key,
              {.cluster_name = site, .node = NodeId(id), .response_timeout_us = 30'000'000},
              [](bool, ArbiterId, const std::string&) {},
              [](const wire::ArbiterResponseFrame&) {}) {
        report_.report.emplace();
        report_.summary = wire::NodeSummary{{}, make_verdict(kinds[id - 1])};
        for (uint32_t node = 1; node <= kinds.size(); ++node)
            report_.summary->names[node] = kNodeNames[node - 1];
        report_periodically();
    }

  private:
    void report_periodically() {
        client_.send_request(report_);
        loop_.timer_once(kNodeReportIntervalUs, [this] { report_periodically(); });
    }

    Loop& loop_;
    net::ArbiterClient client_;
    wire::ArbiterRequestFrame report_;
};

}  // namespace
}  // namespace assent

int main(int argc, char** argv) {
    using namespace assent;
    raise_descriptor_limit();
    Loop loop;
    std::list<SimulatedNode> nodes;
    for (const std::string& site : std::vector<std::string>(argv + 1, argv + argc)) {
        const net::TlsKey key{fmt::format("{:0<32x}", std::hash<std::string>()(site)),
                              std::string(32, 'k')};
        test::enroll_clusters("/run/assent-arbiter/assent-arbiterd.sock", net::kArbiterPort, {key});
        const size_t colon = site.rfind(':');
        const std::string kinds = site.substr(colon + 1, std::size(kNodeNames));
        for (uint32_t id = 1; id <= kinds.size(); ++id)
            if (kinds[id - 1] != '-')
                nodes.emplace_back(loop, key, site.substr(0, colon), kinds, id);
    }
    loop.run();
}
