#include "fault.h"

#include <iterator>

namespace assent::sim {
namespace {

struct KindRow {
    const char* name;
    uint32_t weight;
};

// The name and relative frequency of each fault, in the order of FaultKind.
constexpr KindRow kKinds[] = {
    {"split", 20},
    {"heal", 20},
    {"hidden view", 12},
    {"kill", 12},
    {"power", 12},
    {"power loss on all", 3},
    {"corosync killed", 8},
    {"corosync stopped", 5},
    {"corosync restarted", 6},
    {"pause", 8},
    {"suspend", 5},
    {"frozen clocks", 5},
    {"slow process", 6},
    {"slow disk", 10},
    {"disk", 20},
    {"application hangs", 10},
    {"application restarted", 10},
    {"application rejects all", 8},
    {"link cut", 8},
    {"link broken", 5},
    {"link slow", 6},
    {"CPG busy", 6},
    {"CPG noise", 8},
    {"ghost", 5},
    {"false quorum", 8},
    {"move master", 10},
    {"clock drift", 3},
    {"isolated master", 12},
    {"rapid handovers", 6},
    {"rollback", 8},
    {"nodelist", 8},
    {"voters change", 6},
    // The remaining kinds are drawn separately.
    {"arbiter", 0},
    {"orderly stop", 0},
    {"packet loss", 0},
    {"clock step", 0},
    {"aimed", 0},
};
static_assert(std::size(kKinds) == kFaultKinds);

// The additional weight of a run's favoured kind of fault.
constexpr uint32_t kFavoured = 150;

constexpr Span kPaces[] = {{1'000, 200'000}, {50'000, 1'000'000}, {500'000, 4'000'000}};

std::vector<uint32_t> choose_weights(Random& random) {
    std::vector<uint32_t> weights;
    // The number of quarters of all kinds that this run omits.
    uint64_t omitted_quarters = random.below(4);
    for (size_t kind = 0; kind <= size_t(FaultKind::arbiter); ++kind)
        weights.push_back(random.below(4) < omitted_quarters ? 0 : kKinds[kind].weight);
    weights[size_t(FaultKind::heal)] = kKinds[size_t(FaultKind::heal)].weight;
    // Half of the runs favour one kind, because bugs that need several such faults in a row would
    // otherwise be found too rarely.
    if (random.one_in(2)) weights[random.below(size_t(FaultKind::arbiter))] += kFavoured;
    return weights;
}

FaultKind choose_kind(Random& random, const std::vector<uint32_t>& weights) {
    uint64_t total_weight = 0;
    for (uint32_t w : weights) total_weight += w;
    uint64_t remaining = random.below(total_weight);
    size_t kind = 0;
    while (remaining >= weights[kind]) remaining -= weights[kind++];
    return FaultKind(kind);
}

}  // namespace

const char* name(FaultKind kind) { return kKinds[size_t(kind)].name; }

std::vector<Fault> draw_arbiter_faults(uint64_t seed, uint32_t arbiters, int64_t duration_us) {
    constexpr uint32_t kNumbersFrom = 100'000;
    Random random(seed ^ 0xa4b17e4);
    const Span pace = kPaces[random.below(3)];
    std::vector<Fault> faults;
    for (int64_t at = random.pick(pace); arbiters && at < duration_us; at += random.pick(pace)) {
        const auto number = uint32_t(kNumbersFrom + faults.size());
        const NodeId arbiter(uint32_t(1 + random.below(arbiters)));
        faults.push_back({number, at, FaultKind::arbiter, arbiter, random.next()});
    }
    return faults;
}

std::vector<Fault> draw_stops_and_packet_loss(uint64_t seed, uint32_t nodes, int64_t duration_us) {
    constexpr uint32_t kNumbersFrom = 150'000;
    Random random(seed ^ 0x570b5);
    std::vector<Fault> faults;
    if (!random.one_in(3)) return faults;
    const Span pace = kPaces[1 + random.below(2)];
    for (int64_t at = random.pick(pace); at < duration_us; at += random.pick(pace)) {
        const auto number = uint32_t(kNumbersFrom + faults.size());
        const FaultKind kind = random.one_in(2) ? FaultKind::orderly_stop : FaultKind::packet_loss;
        const NodeId node(uint32_t(1 + random.below(nodes)));
        faults.push_back({number, at, kind, node, random.next()});
    }
    return faults;
}

std::vector<Fault> draw_clock_steps(uint64_t seed, uint32_t nodes, int64_t duration_us) {
    constexpr uint32_t kNumbersFrom = 175'000;
    Random random(seed ^ 0xc10c);
    std::vector<Fault> faults;
    if (random.one_in(2)) return faults;
    const Span pace = kPaces[1 + random.below(2)];
    for (int64_t at = random.pick(pace); at < duration_us; at += random.pick(pace)) {
        const auto number = uint32_t(kNumbersFrom + faults.size());
        const NodeId node(uint32_t(1 + random.below(nodes)));
        faults.push_back({number, at, FaultKind::clock_step, node, random.next()});
    }
    return faults;
}

std::vector<Fault> draw_faults(uint64_t seed, uint32_t nodes, int64_t duration_us) {
    Random random(seed ^ 0x57121ce5);
    Span pace = kPaces[random.below(3)];
    std::vector<uint32_t> weights = choose_weights(random);
    std::vector<Fault> faults;
    int64_t at = 0;
    for (;;) {
        at += random.pick(pace);
        if (at >= duration_us) return faults;
        Fault fault;
        fault.number = uint32_t(faults.size() + 1);
        fault.at_us = at;
        fault.kind = choose_kind(random, weights);
        fault.node = NodeId(uint32_t(1 + random.below(nodes)));
        fault.seed = random.next();
        faults.push_back(fault);
    }
}

}  // namespace assent::sim
