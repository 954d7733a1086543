#include "disk_faults.h"

#include <string>

#include "consensus/core/text.h"

namespace assent::sim {
namespace {

using Op = ledger::FaultEnv::Op;

constexpr Span kDowntime{1'000, 3'000'000};

void log_fault(World& world, NodeId n, const std::string& description) {
    world.log(fmt::format("nemesis: disk of node {}: {}", n.value, description));
}

void slow_down_or_hang(World& world, NodeId n, Random& random) {
    Disk& disk = world.node(n).disk();
    const int64_t us = random.between(10'000, 3'000'000);
    if (random.one_in(2)) {
        log_fault(world, n, fmt::format("hangs for {} ms", us / 1000));
        disk.hang(us);
        return;
    }
    log_fault(world, n, fmt::format("is slow for {} ms", us / 1000));
    disk.slow_down(uint64_t(random.between(20, 500)));
    world.schedule().after(us, [&disk] { disk.slow_down(1); });
}

void fail_operation(World& world, NodeId n, Random& random) {
    static constexpr Op kOps[] = {Op::write, Op::write,  Op::sync,   Op::sync,
                                  Op::open,  Op::rename, Op::unlink, Op::sync_dir};
    static constexpr const char* kNames[] = {"open",   "write",  "sync",
                                             "rename", "unlink", "directory sync"};
    const Op op = kOps[random.below(std::size(kOps))];
    const auto nth = uint64_t(random.between(1, 12));
    log_fault(world, n, std::string("an upcoming ") + kNames[size_t(op)] + " fails");
    world.node(n).disk().fail(op, nth);
}

void fill_disk(World& world, NodeId n, Random& random) {
    const uint64_t space = random.one_in(2) ? 0 : random.below(20'000);
    const int64_t us = random.between(10'000, 5'000'000);
    log_fault(world, n, fmt::format("has {} bytes free for {} ms", space, us / 1000));
    world.node(n).disk().fill(space, us);
}

void crash_during_io(World& world, NodeId n, Random& random) {
    const bool power = random.one_in(2);
    log_fault(world, n,
              power ? "the power will fail during a disk operation"
                    : "the daemon will be killed during a disk operation");
    world.node(n).disk().crash_at(uint64_t(random.between(1, 20)),
                                  power ? Disk::ExitCause::power : Disk::ExitCause::kill);
}

// Loses part of a large write, and then interrupts the writes that replace it as well.
void crash_twice_during_io(World& world, NodeId n, Random& random) {
    log_fault(world, n, "the power will fail during a large write, followed by a second crash");
    Disk& disk = world.node(n).disk();
    disk.hang(random.between(50'000, 800'000));
    if (random.one_in(2))
        disk.lose_a_batch();
    else
        disk.crash_at(uint64_t(random.between(1, 4)), Disk::ExitCause::power);
    const bool loses_power = random.one_in(4);
    disk.crash_again_at(uint64_t(random.between(8, 40)),
                        loses_power ? Disk::ExitCause::power : Disk::ExitCause::kill);
}

// Each start first writes both copies of the ballot, so failing its first writes targets the
// ballot.
void fail_next_starts(World& world, NodeId n, Random& random) {
    log_fault(world, n, "the next starts will fail with a write error");
    std::vector<uint64_t> nth;
    for (uint64_t i = random.between(2, 4); i > 0; --i) nth.push_back(random.between(1, 3));
    world.node(n).disk().fail_starts(std::move(nth));
    world.node(n).stop();
    world.node(n).boot_later(random.pick(kDowntime));
}

void power_off_for_a_while(World& world, NodeId n, Random& random) {
    world.power_off(n);
    world.node(n).boot_later(random.pick(kDowntime));
}

void damage_disk(World& world, NodeId n, Random& random) {
    if (!world.can_wipe(n) || world.has_lost_disk(n)) return;
    const std::string description = world.node(n).disk().damage();
    if (description.empty()) return;
    log_fault(world, n, description);
    if (random.one_in(2)) power_off_for_a_while(world, n, random);
}

// Replaces the disk, as an operator would after a hardware failure or a refused ledger.
void wipe_disk(World& world, NodeId n, Random& random) {
    if (!world.can_wipe(n)) return;
    log_fault(world, n, "is wiped");
    world.power_off(n);
    world.node(n).wipe();
    world.node(n).boot_later(random.pick(kDowntime));
}

}  // namespace

void destroy_disk_data(World& world, NodeId n, Random& random) {
    if (random.one_in(4))
        wipe_disk(world, n, random);
    else
        damage_disk(world, n, random);
}

void inject_disk_fault(World& world, NodeId n, Random& random) {
    switch (random.below(17)) {
        case 0:
        case 1:
        case 2: slow_down_or_hang(world, n, random); break;
        case 3:
        case 4: fail_operation(world, n, random); break;
        case 5:
        case 6: fill_disk(world, n, random); break;
        case 7:
        case 8:
        case 9: crash_during_io(world, n, random); break;
        case 10: damage_disk(world, n, random); break;
        case 12:
        case 13:
        case 14:
        case 15: crash_twice_during_io(world, n, random); break;
        case 16: fail_next_starts(world, n, random); break;
        case 11: destroy_disk_data(world, n, random); break;
    }
}

void clear_disk_faults(World& world, NodeId n) { world.node(n).disk().clear_faults(); }

}  // namespace assent::sim
