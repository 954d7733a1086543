#define XXH_INLINE_ALL
#include "consensus/core/digest.h"

#include <xxhash.h>

#include <algorithm>

namespace assent {

namespace {

uint64_t hash(std::string_view bytes, uint64_t seed) {
    return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

template <size_t n> uint64_t mix(const uint64_t (&numbers)[n], uint64_t seed) {
    return XXH3_64bits_withSeed(numbers, sizeof numbers, seed);
}

uint64_t hash(const std::vector<Voter>& voters, uint64_t seed) {
    for (const Voter& voter : voters)
        seed = mix({voter.node.value, voter.ledger.value, voter.votes}, seed);
    return mix({voters.size()}, seed);
}

uint64_t hash(const Arbitration& arbitration, uint64_t seed) {
    for (const ArbiterEndpoint& arbiter : arbitration.arbiters)
        seed = mix({arbiter.id.value}, hash(arbiter.address, seed));
    return mix({arbitration.votes, arbitration.arbiters.size()}, seed);
}

uint64_t hash(const Config& config, uint64_t seed) {
    seed = mix({config.cluster.high, config.cluster.low, config.ancestor.cluster.high,
                config.ancestor.cluster.low, config.ancestor.last_index.value},
               seed);
    seed = hash(config.outgoing, hash(config.voters, seed));
    return hash(config.arbiter_key,
                hash(config.outgoing_arbitration, hash(config.arbitration, seed)));
}

}  // namespace

uint64_t compute_digest(uint64_t previous_digest, const Entry& entry) {
    uint64_t digest =
        mix({previous_digest, entry.index.value, entry.epoch.value, uint64_t(entry.kind),
             entry.client.creation_index.value, entry.client.random, entry.sequence,
             entry.first_unanswered, entry.announced.confirm.value, entry.announced.stored.value,
             entry.fencing_number},
            0);
    if (entry.kind == EntryKind::cancel)
        digest = mix({entry.cancel.index.value, entry.cancel.client.creation_index.value,
                      entry.cancel.client.random, entry.cancel.sequence},
                     digest);
    if (entry.skip.index) digest = mix({entry.skip.index.value, entry.skip.step}, digest);
    if (const auto& loss = entry.loss)
        digest = mix({loss->last.position.epoch.value, loss->last.position.index.value,
                      loss->last.position.digest, loss->last.epoch_digest, loss->holder.value,
                      uint64_t(loss->time_ms)},
                     digest);
    if (const auto& stamp = entry.stamp)
        digest =
            mix({stamp->time_us, stamp->node.value, stamp->version, stamp->elapsed_us}, digest);
    if (entry.stamp && !entry.stamp->principal.empty())
        digest = hash(entry.stamp->principal, mix({entry.stamp->is_privileged}, digest));
    if (entry.stamp && (entry.stamp->pid || entry.stamp->member))
        digest = mix({entry.stamp->pid, entry.stamp->member}, digest);
    if (entry.config) digest = hash(*entry.config, digest);
    // The data is hashed without a seed, because XXH3 expands a seed for each long input.
    return std::max<uint64_t>(1, mix({hash(entry.data, 0)}, digest));
}

uint64_t derive_seed(const Entry& entry) { return mix({entry.digest}, 1); }

uint32_t hash_write_data(std::string_view data) { return uint32_t(hash(data, 0)); }

}  // namespace assent
