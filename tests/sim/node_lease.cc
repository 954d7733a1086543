// The delegated read lease of a node's attached application (rule R17). An application may read at
// any instant, so the simulator checks the lease whenever a daemon reveals anything.
#include <algorithm>

#include "consensus/core/text.h"
#include "node.h"
#include "world.h"

namespace assent::sim {

struct Node::LeaseMemory {
    uint64_t session = 0;
    int64_t expires_us = 0;
    Index last_write;
    // The epoch of the master that published the lease.
    Epoch epoch;
};

// The destructor leaves the memory unchanged, as SIGKILL would.
class Node::LeasePage final : public ports::LeasePage {
  public:
    LeasePage(const Node& node, std::shared_ptr<LeaseMemory> memory)
        : node_(node), memory_(std::move(memory)) {}
    void publish(int64_t expires_us, Index last_write) override {
        *memory_ = {memory_->session, expires_us, last_write, node_.before_.master_epoch};
    }
    void clear() override { memory_->expires_us = 0; }

  private:
    const Node& node_;
    const std::shared_ptr<LeaseMemory> memory_;
};

std::unique_ptr<ports::LeasePage> Node::share_lease_page(uint64_t session) {
    std::erase_if(lease_pages_, [now_us = application_clock_us(clock())](const auto& page) {
        return page.use_count() == 1 && page->expires_us <= now_us;
    });
    lease_pages_.push_back(std::make_shared<LeaseMemory>());
    lease_pages_.back()->session = session;
    return std::make_unique<LeasePage>(*this, lease_pages_.back());
}

// Two of three applications run in a time namespace, either behind or ahead of their daemon.
int64_t Node::application_clock_us(Now host_clock) const {
    constexpr int64_t kOffsetUs = kUpAtBootUs / 2;
    return host_clock.including_suspend_us() + (int64_t((id_.value - 1) % 3) - 1) * kOffsetUs;
}

void Node::check_lease_pages() {
    if (abandoned_) return;
    const ClusterInvariants& cluster = world_.cluster();
    const auto is_confirmed_write = [&cluster](Index index) {
        return index <= cluster.decided() && cluster.decided(index)->kind == EntryKind::write &&
               !cluster.is_cancelled(index);
    };
    for (const auto& page : lease_pages_) {
        if (!page->expires_us || application_clock_us(clock()) >= page->expires_us) continue;
        for (NodeId node : world_.all_nodes()) {
            const ReplicaView& view = world_.node(node).before_;
            if (view.role != Role::master || view.master_epoch <= page->epoch) continue;
            return world_.require(fmt::format(
                "R17: node {} became master while the application of node {} holds a lease",
                node.value, id_.value));
        }
        for (Index index = cluster.decided(); index > page->last_write; index = prior(index)) {
            if (!is_confirmed_write(index)) continue;
            return world_.require(fmt::format(
                "R17: the application of node {} may read at index {}, but write {} is confirmed",
                id_.value, page->last_write, index));
        }
        // An application's applied index advances only with writes.
        if (page->session == session_ && page->last_write > app_.applied() &&
            !is_confirmed_write(page->last_write))
            return world_.require(fmt::format(
                "R17: the application of node {} must wait for index {}, which it cannot reach",
                id_.value, page->last_write));
    }
}

}  // namespace assent::sim
