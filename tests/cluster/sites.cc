// Adds simulated sites to the local arbiter, and connects their nodes with the real protocol.
//
// usage: assent-test-sites NAME:NODES...
//
// NODES has one letter for each of up to five nodes:
//   s  is in sync and ready
//   b  is behind, and therefore not in sync
//   a  is in sync, but lacks the application of the group "orders"
//   x  is in sync, but does not connect
//   -  is not in sync, and does not connect
#include <fmt/format.h>

#include <list>

#include "arbiter/connection/arbiter_client.h"
#include "arbiter/connection/control_client.h"
#include "common/base/descriptors.h"
#include "common/net/token_key.h"

namespace assent {
namespace {

constexpr const char* kNodeNames[] = {"alpha", "beta", "gamma", "delta", "epsilon"};
constexpr const char* kGroupNames[] = {"_settings", "kv", "orders"};

class SimulatedNode {
  public:
    SimulatedNode(Loop& loop, const net::TlsKey& key, const std::string& site,
                  const std::string& kinds, uint32_t id)
        : loop_(loop),
          client_(
              loop, "127.0.0.1:5409", key,
              {.cluster_name = site, .node = NodeId(id), .response_timeout_us = 30'000'000},
              [this](bool, ArbiterId, const std::string&) {
                  for (const auto& request : sets_) client_.send_request(request);
              },
              [](const wire::ArbiterResponseFrame&) {}) {
        const char kind = kinds[id - 1];
        InSyncSet set{Epoch(1), 1, {}};
        wire::NodeSummary summary;
        for (uint32_t node = 1; node <= kinds.size(); ++node) {
            summary.voters[node] = kNodeNames[node - 1];
            if (kinds[node - 1] != 'b' && kinds[node - 1] != '-')
                set.voter_ids.push_back({NodeId(node), LedgerId(node)});
        }
        report_.report.emplace();
        for (const std::string group : kGroupNames) {
            const ClusterId cluster{1, sets_.size() + 1};
            const bool is_ready = kind != 'a' || group != "orders";
            sets_.push_back({1, cluster, group, set, /*probe_reply=*/0, /*is_overdue=*/true});
            report_.report->push_back({cluster, LedgerId(id), is_ready});
            if (!is_ready) summary.unwritable_groups.insert(group);
        }
        report_.summary = summary;
        report_periodically();
    }

  private:
    void report_periodically() {
        client_.send_request(report_);
        loop_.timer_once(kNodeReportIntervalUs, [this] { report_periodically(); });
    }

    Loop& loop_;
    net::ArbiterClient client_;
    std::vector<wire::ArbiterRequestFrame> sets_;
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
        pb::ArbiterControl request;
        request.set_add(net::format_key_line(key));
        arbiter::send_control_request("/run/assent-arbiter/assent-arbiterd.sock", request);
        const size_t colon = site.rfind(':');
        const std::string kinds = site.substr(colon + 1, std::size(kNodeNames));
        for (uint32_t id = 1; id <= kinds.size(); ++id)
            if (kinds[id - 1] != 'x' && kinds[id - 1] != '-')
                nodes.emplace_back(loop, key, site.substr(0, colon), kinds, id);
    }
    loop.run();
}
