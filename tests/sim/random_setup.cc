#include "random_setup.h"

#include <algorithm>

#include "nemesis.h"

namespace assent::sim {
namespace {

template <typename T> T choose(Random& random, std::initializer_list<T> choices) {
    return *(choices.begin() + random.below(choices.size()));
}

// Chooses limits that are often small, so that rarely used branches are exercised.
void choose_options(Options& options, TransportOptions& transport, Random& random) {
    transport.cpg_batch_bytes = choose<uint64_t>(random, {48 << 10, 1'000, 300});
    transport.max_cpg_messages_in_flight = options.max_proposals_in_flight =
        choose<uint32_t>(random, {4, 1, 16});
    transport.max_cpg_backlog_bytes = choose<uint64_t>(random, {16 << 20, 2'000, 0});
    transport.cpg_inline_entry_bytes = choose<uint64_t>(random, {128 << 10, 2'000});
    options.max_undecided_bytes = choose<uint64_t>(random, {32 << 20, 10'000, 1'000});
    options.max_queue_bytes = choose<uint64_t>(random, {16 << 20, 10'000});
    options.max_unapplied_bytes = options.max_unsynced_bytes =
        choose<uint64_t>(random, {64 << 20, 50'000});
    transport.max_tcp_batch_bytes = options.fetch_bytes =
        choose<uint64_t>(random, {1 << 20, 4'000});
    options.max_clients = choose<uint32_t>(random, {65'536, 65'536, 3});
    options.compaction_point_bytes = choose<uint64_t>(random, {64 << 20, 3'000, 400});
    options.max_outcomes = choose<uint32_t>(random, {4'096, 4'096, 3});
    if (transport.cpg_inline_entry_bytes == 2'000) transport.cpg_max_entry_bytes = 8'000;
}

// Inside the contract, a short wait excludes a loss of data, but lets the wait expire during the
// faults.
int64_t choose_startup_wait_us(const RunOptions& options) {
    if (!options.outside_contract && Nemesis::aims_at_one_disk(options.aim))
        return kLongStartupWaitUs;
    // Incidents reboot the nodes every few seconds, so they make progress only with a short wait. A
    // salt varies a run that is known to suit a mutant, which a long wait would hide.
    if (options.incidents || options.salt) return 500'000;
    // A separate generator leaves the other choices of each seed unchanged.
    Random random(options.seed ^ 0xb007);
    return choose<int64_t>(random, {500'000, 500'000, 3'000'000, 30'000'000, kLongStartupWaitUs,
                                    kLongStartupWaitUs});
}

}  // namespace

Setup random_setup(const RunOptions& options, Random& random) {
    Setup setup;
    setup.seed = options.seed ^ (options.salt << 40);
    setup.nodes = choose<uint32_t>(random, {3, 3, 3, 3, 5, 5, 1, 2, 4, 6, 7});
    if (options.nodes) setup.nodes = options.nodes;
    if (random.one_in(6)) {
        for (uint32_t n = 0; n < setup.nodes; ++n)
            setup.votes.push_back(n == 0 ? 1 : uint32_t(random.below(3)));
    }
    setup.always_quorate = random.one_in(4);
    choose_options(setup.options, setup.transport, random);
    if (options.replication == "cpg") setup.transport.mode = status::ReplicationMode::cpg;
    if (options.replication == "tcp") setup.transport.mode = status::ReplicationMode::tcp;
    // With such short bursts, the path changes many times in one run.
    if (options.seed % 3 == 0) setup.budget.burst_messages = 15;
    setup.mixes_replication = options.replication == "mixed";
    setup.options.auto_accept =
        options.claims || (!options.attached && !options.stamps && !random.one_in(3));
    setup.stamps = options.stamps && !setup.options.auto_accept;
    if (options.claims) setup.options.application_version = kv::kFormat;
    if (!setup.options.auto_accept) {
        setup.behaviour.has_rules = random.one_in(2);
        setup.behaviour.random_reject_permille = choose<uint32_t>(random, {0, 0, 30, 300});
        setup.behaviour.late_permille = choose<uint32_t>(random, {0, 100, 600});
        setup.digest_every = choose<uint64_t>(random, {0, 1, 16});
    } else if (options.seed % 4 == 0) {
        setup.digest_every = 16;
    }
    if (random.one_in(4)) setup.disk = {1'000, 60'000};
    setup.segment_bytes = choose<uint64_t>(random, {12 << 10, 16 << 10, 24 << 10});
    if (random.one_in(4)) setup.cpg.deliver = {100, 30'000};
    // These are the detection times with corosync's default timeouts.
    if (random.one_in(4)) setup.cpg.detect = {5'000'000, 9'000'000};
    if (random.one_in(4)) setup.peer_network.deliver = {100, 60'000};
    if (random.one_in(4)) setup.cpg.quorum = {100, 6'000'000};
    if (random.one_in(8)) setup.process = {1, 20'000};
    if (random.one_in(8)) setup.atomic_bytes = 500;
    if (random.one_in(8)) {
        setup.read = {250'000, 1'500'000};
        setup.transport.max_tcp_batch_bytes = setup.options.fetch_bytes = 1 << 20;
        setup.options.max_unapplied_bytes = setup.options.max_unsynced_bytes = 64 << 20;
    }
    // These numbers are unused. They keep the setups of the seeds in mutant-seeds unchanged.
    if (random.one_in(8)) choose<int64_t>(random, {0, 0});
    if (options.arbiters) {
        setup.nodes =
            options.nodes ? options.nodes : choose<uint32_t>(random, {2, 2, 2, 2, 3, 4, 5});
        setup.votes.clear();
        setup.arbiters = choose<uint32_t>(random, {1, 3, 3});
        setup.last_man = setup.nodes % 2 || random.one_in(3);
    }
    setup.settings_differ = random.one_in(4);
    setup.clocks_at_bounds = random.one_in(3);
    // Claims must tolerate a large clock drift.
    if (options.claims && !random.one_in(4)) {
        setup.clock_ppm = 300'000;
        setup.clocks_at_bounds = !random.one_in(3);
    }
    setup.options.startup_wait_us = choose_startup_wait_us(options);
    setup.is_outside_contract = options.outside_contract;
    setup.trace = options.trace;
    setup.has_incidents = options.incidents && setup.stamps;
    setup.fingerprint = options.fingerprint;
    setup.small_writes = RareBranches::small_writes;
    return setup;
}

ClientsSetup random_clients(const RunOptions& options, const Setup& setup, Random& random) {
    ClientsSetup clients;
    clients.clients = uint32_t(random.between(1, 8));
    if (options.clients) clients.clients = options.clients;
    clients.window = uint32_t(random.between(1, 4));
    clients.think_time.max_us = random.one_in(3) ? 20'000 : 300'000;
    clients.session.slow_permille = choose<uint32_t>(random, {0, 10, 50});
    clients.lost_permille = choose<uint32_t>(random, {0, 20, 200});
    clients.short_deadline_permille = choose<uint32_t>(random, {0, 300, 1000});
    if (random.one_in(6)) {
        clients.uniform_bytes = uniform_request_bytes();
        clients.big_permille = 0;
    }
    clients.table_evicts = setup.options.max_clients < 100 || setup.options.max_outcomes < 100;
    return clients;
}

int64_t fault_phase_us(const RunOptions& options, Random& random) {
    const int64_t from_us = int64_t(2'000'000) << random.below(4);
    const int64_t by_seed = random.between(from_us, std::min<int64_t>(2 * from_us, 30'000'000));
    return options.faults_us ? options.faults_us : by_seed;
}

}  // namespace assent::sim
