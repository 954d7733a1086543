#include "daemon/kv/effect_log.h"

#include "daemon/kv/format.h"

namespace assent::kv {

namespace {

std::string effect_key(Index index) {
    return std::string(kEffectPrefix) + encode_number(index.value);
}

// The record of a refusal is empty, and that of a deletion lists at least one key.
std::string_view encode_effect(const WriteEffect& effect) {
    return effect.expired_keys ? effect.expired_keys->data() : std::string_view("");
}

uint64_t charge_for_effect(const WriteEffect& effect) {
    constexpr uint64_t kOverheadBytes = 160;
    return kOverheadBytes + encode_effect(effect).size();
}

}  // namespace

std::optional<WriteEffect> EffectLog::decode(std::string_view record) {
    if (record.empty()) return WriteEffect{WriteEffect::Kind::refused};
    std::shared_ptr<const PackedKeys> keys = PackedKeys::parse(record);
    if (!keys) return {};
    return WriteEffect{WriteEffect::Kind::performed, std::move(keys)};
}

void EffectLog::load(Index applied, Index discarded) {
    std::map<Index, WriteEffect> effects;
    bytes_ = 0;
    const std::string first(kEffectPrefix);
    store_.scan(first, prefix_end(first), [&](std::string_view key, std::string_view record) {
        const auto index = read_number(key.substr(kEffectPrefix.size()));
        const auto effect = decode(record);
        if (!index || !effect) store_.throw_damaged("the record of a write's effect is invalid");
        bytes_ += charge_for_effect(*effect);
        effects.emplace(Index(*index), *effect);
        return true;
    });
    const std::lock_guard guard(mutex_);
    effects_.swap(effects);
    applied_ = applied;
    discarded_ = discarded;
}

void EffectLog::add(Index index, const WriteEffect& effect) {
    const uint64_t charge = charge_for_effect(effect);
    const Index previously_discarded = discarded_;
    while (!effects_.empty() && bytes_ + charge > kMaxEffectBytes) {
        const auto oldest = effects_.begin();
        store_.erase(effect_key(oldest->first));
        bytes_ -= charge_for_effect(oldest->second);
        const std::lock_guard guard(mutex_);
        discarded_ = oldest->first;
        effects_.erase(oldest);
    }
    if (charge <= kMaxEffectBytes) {
        store_.put(effect_key(index), encode_effect(effect));
        bytes_ += charge;
        const std::lock_guard guard(mutex_);
        effects_.emplace(index, effect);
    } else {
        const std::lock_guard guard(mutex_);
        discarded_ = index;
    }
    if (discarded_ != previously_discarded)
        store_.put(kDiscardedEffectsKey, encode_number(discarded_.value));
}

void EffectLog::set_applied(Index applied) {
    const std::lock_guard guard(mutex_);
    applied_ = applied;
}

WriteEffect EffectLog::find(Index index) const {
    const std::lock_guard guard(mutex_);
    if (index > applied_) return {WriteEffect::Kind::pending};
    if (index <= discarded_) return {WriteEffect::Kind::forgotten};
    const auto found = effects_.find(index);
    return found == effects_.end() ? WriteEffect() : found->second;
}

}  // namespace assent::kv
