#include "consensus/core/storage/log.h"

#include <algorithm>
#include <iterator>

#include "consensus/core/assert.h"

namespace assent::core {

void Log::restore(Position last, std::vector<EpochRun> runs, std::vector<EntryPtr> configs,
                  std::vector<EntryPtr> tail, Index released, std::deque<uint64_t> digests,
                  std::vector<EntryPtr> directives, uint64_t released_fencing_number) {
    runs_ = std::move(runs);
    released_digests_ = std::move(digests);
    configs_ = std::move(configs);
    directives_ = std::move(directives);
    released_fencing_number_ = released_fencing_number;
    first_in_memory_ = next(released);
    last_ = tail.empty() ? last : Position{};
    uint64_t bytes = 0;
    for (EntryPtr& entry : tail) {
        ASSENT_ASSERT(entry->index.value == first_in_memory_.value + entries_.size());
        bytes += accounted_bytes(*entry);
        cumulative_bytes_.push_back(bytes);
        last_ = entry->position();
        entries_.push_back(std::move(entry));
    }
    ASSENT_ASSERT(last_ == last);
    ASSENT_ASSERT(last_.index.value + 1 == first_in_memory_.value + entries_.size());
}

const EntryPtr& Log::entry(Index index) const {
    static const EntryPtr kNoEntry;
    if (index < first_in_memory_ || index > last_.index) return kNoEntry;
    return entries_[index.value - first_in_memory_.value];
}

uint64_t Log::bytes_after(Index index) const {
    if (entries_.empty() || index >= last_.index) return 0;
    if (index < first_in_memory_) return cumulative_bytes_.back() - released_bytes_;
    return cumulative_bytes_.back() - cumulative_bytes_[index.value - first_in_memory_.value];
}

std::optional<Epoch> Log::epoch_at(Index index) const {
    if (!index) return Epoch(0);
    if (index > last_.index) return std::nullopt;
    const auto precedes = [](Index wanted, const EpochRun& run) { return wanted < run.first; };
    const auto next_run = std::upper_bound(runs_.begin(), runs_.end(), index, precedes);
    if (next_run == runs_.begin()) return std::nullopt;
    return std::prev(next_run)->epoch;
}

const EpochRun* Log::find_run(Epoch epoch) const {
    const auto found = std::find_if(runs_.rbegin(), runs_.rend(),
                                    [epoch](const EpochRun& run) { return run.epoch <= epoch; });
    return found != runs_.rend() && found->epoch == epoch ? &*found : nullptr;
}

uint64_t Log::digest_at(Index index) const {
    if (const EntryPtr& in_memory = entry(index)) return in_memory->digest;
    if (index >= first_in_memory_) return 0;
    // The most recently released entry has distance 1.
    const uint64_t distance = first_in_memory_.value - index.value;
    if (distance <= released_digests_.size())
        return released_digests_[released_digests_.size() - distance];
    // Further back, only the digest of each epoch's first entry is known.
    const auto found = std::find_if(runs_.begin(), runs_.end(),
                                    [index](const EpochRun& run) { return run.first >= index; });
    return found != runs_.end() && found->first == index ? found->digest : 0;
}

const Config& Log::config() const {
    static const Config kEmptyConfig;
    return configs_.empty() ? kEmptyConfig : *configs_.back()->config;
}

const Config* Log::previous_config() const {
    if (configs_.size() < 2) return nullptr;
    const Config* previous = configs_[configs_.size() - 2]->config.get();
    return previous->cluster == config().cluster ? previous : nullptr;
}

std::vector<EntryPtr> Log::configs_since(Index index) const {
    auto first = std::find_if(configs_.begin(), configs_.end(), [this](const EntryPtr& entry) {
        return entry->config->cluster == config().cluster;
    });
    for (auto it = first; it != configs_.end() && (*it)->index <= index; ++it) first = it;
    return {first, configs_.end()};
}

Index Log::find_first_skip_target(Index after) const {
    Index first;
    for (auto it = directives_.rbegin(); it != directives_.rend() && (*it)->index > after; ++it) {
        const Index target = (*it)->skip.index;
        if (target && (!first || target < first)) first = target;
    }
    return first;
}

std::vector<Loss> Log::list_unacknowledged_losses() const {
    std::vector<Loss> losses;
    for (const EntryPtr& directive : directives_) {
        if (directive->loss) {
            losses.push_back(*directive->loss);
        } else if (directive->kind == EntryKind::loss) {
            losses.clear();
        }
    }
    return losses;
}

void Log::append(const EntryPtr& entry) {
    ASSENT_ASSERT(entry->index == next(last_.index));
    ASSENT_ASSERT(entry->epoch >= last_.epoch);
    if (runs_.empty() || runs_.back().epoch != entry->epoch)
        runs_.push_back({entry->epoch, entry->index, entry->digest});
    if (entry->kind == EntryKind::config) configs_.push_back(entry);
    if (is_directive(entry->kind)) directives_.push_back(entry);
    const uint64_t bytes = cumulative_bytes_.empty() ? released_bytes_ : cumulative_bytes_.back();
    cumulative_bytes_.push_back(bytes + accounted_bytes(*entry));
    entries_.push_back(entry);
    last_ = entry->position();
}

void Log::truncate_from(Index from) {
    ASSENT_ASSERT(from >= first_in_memory_ && from <= last_.index);
    while (!entries_.empty() && entries_.back()->index >= from) {
        entries_.pop_back();
        cumulative_bytes_.pop_back();
    }
    while (!runs_.empty() && runs_.back().first >= from) runs_.pop_back();
    while (!configs_.empty() && configs_.back()->index >= from) configs_.pop_back();
    while (!directives_.empty() && directives_.back()->index >= from) directives_.pop_back();
    last_.index = prior(from);
    last_ = {epoch_at(last_.index).value_or(Epoch(0)), last_.index, digest_at(last_.index)};
}

void Log::release(Index upto) {
    ASSENT_PRECONDITION(upto <= last_.index);
    while (!entries_.empty() && first_in_memory_ <= upto) {
        released_bytes_ = cumulative_bytes_.front();
        released_fencing_number_ = entries_.front()->fencing_number;
        released_digests_.push_back(entries_.front()->digest);
        if (released_digests_.size() > kMaxReleasedDigests) released_digests_.pop_front();
        entries_.pop_front();
        cumulative_bytes_.pop_front();
        first_in_memory_ = next(first_in_memory_);
    }
}

}  // namespace assent::core
