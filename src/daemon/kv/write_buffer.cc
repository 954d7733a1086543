#include "daemon/kv/write_buffer.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <new>
#include <utility>

namespace assent::kv {
namespace {

constexpr uint64_t kNodeBytes = 80;

uint8_t first_byte(std::string_view key) { return key.empty() ? 0 : uint8_t(key[0]); }

// Packs the key's first byte and the seven bytes at offset `common` into one integer. `common` is
// the length of the prefix that all keys with this first byte share.
uint64_t compute_sort_prefix(std::string_view key, size_t common) {
    uint64_t head = first_byte(key);
    for (size_t i = common; i < common + 7; ++i)
        head = head << 8 | (i < key.size() ? uint8_t(key[i]) : 0);
    return head;
}

size_t common_prefix_length(std::string_view a, std::string_view b) {
    return size_t(std::mismatch(a.begin(), a.end(), b.begin(), b.end()).first - a.begin());
}

// Computes the sort prefixes and sorts the changes by key. The common prefix is computed separately
// for each first byte, because every batch also contains some of the store's internal keys, which
// share no prefix with user keys.
void sort_changes(std::vector<WriteBuffer::Change>& changes) {
    std::array<std::optional<std::string_view>, 256> common;
    for (const WriteBuffer::Change& change : changes) {
        std::optional<std::string_view>& prefix = common[first_byte(change.key)];
        prefix = prefix ? prefix->substr(0, common_prefix_length(*prefix, change.key)) : change.key;
    }
    for (WriteBuffer::Change& change : changes)
        change.sort_prefix =
            compute_sort_prefix(change.key, common[first_byte(change.key)]->size());
    std::sort(changes.begin(), changes.end());
}

}  // namespace

std::string_view WriteBuffer::copy(std::string_view bytes) {
    if (bytes.empty()) return {};
    char* to = static_cast<char*>(arena_.allocate(bytes.size(), 1));
    std::memcpy(to, bytes.data(), bytes.size());
    bytes_ += bytes.size();
    return {to, bytes.size()};
}

// Returns the position of the key's slot, or of the free slot in which the key belongs.
size_t WriteBuffer::find_slot(std::string_view key, size_t hash) const {
    const size_t mask = slots_.size() - 1;
    for (size_t position = hash & mask;; position = (position + 1) & mask) {
        const Slot& slot = slots_[position];
        if (!slot.entry) return position;
        if (slot.hash != hash) continue;
        prefetch_record(slot.entry);
        if (slot.entry->key == key) return position;
    }
}

void WriteBuffer::grow_table() {
    const std::vector<Slot> old = std::exchange(slots_, std::vector<Slot>(2 * slots_.size()));
    const size_t mask = slots_.size() - 1;
    for (const Slot& slot : old) {
        if (!slot.entry) continue;
        size_t position = slot.hash & mask;
        while (slots_[position].entry) position = (position + 1) & mask;
        slots_[position] = slot;
    }
}

// Returns the entry of the key, and creates it if necessary.
WriteBuffer::Entry& WriteBuffer::entry(std::string_view key) {
    if (2 * entries_.size() >= slots_.size()) grow_table();
    const size_t key_hash = hash(key);
    Slot& slot = slots_[find_slot(key, key_hash)];
    if (slot.entry) return *slot.entry;
    bytes_ += kNodeBytes;
    filter_[key_hash % kFilterBits] = true;
    void* memory = arena_.allocate(sizeof(Entry), alignof(Entry));
    entries_.push_back(new (memory) Entry{copy(key), {}});
    slot = {key_hash, entries_.back()};
    return *entries_.back();
}

// Overwrites the old value in place if the new one fits, so that frequently updated keys need no
// additional memory.
void WriteBuffer::assign(Entry& entry, Value value) {
    if (value && entry.value && value->size() <= entry.value->size()) {
        if (!value->empty())
            std::memcpy(const_cast<char*>(entry.value->data()), value->data(), value->size());
        entry.value = entry.value->substr(0, value->size());
    } else {
        entry.value = value ? Value(copy(*value)) : Value();
    }
}

void WriteBuffer::set(std::string_view key, Value value) {
    Entry& target = entry(key);
    assign(target, value);
    if (!std::exchange(target.changed, true)) changed_entries_.push_back(&target);
}

// Requests the slot of this key, and the entry of an earlier key, whose slot has arrived by now.
void WriteBuffer::prepare_set(std::string_view key) {
    const size_t mask = slots_.size() - 1;
    size_t& prepared = prepared_hashes_[prepared_count_++ % kPrefetchDistance];
    size_t position = prepared & mask;
    while (slots_[position].entry && slots_[position].hash != prepared)
        position = (position + 1) & mask;
    if (slots_[position].entry) prefetch_record(slots_[position].entry);
    prepared = hash(key);
    __builtin_prefetch(&slots_[prepared & mask]);
}

std::vector<WriteBuffer::Change> WriteBuffer::unsorted_changes() const {
    std::vector<Change> changes;
    changes.reserve(changed_entries_.size());
    for (const Entry* changed : changed_entries_)
        changes.push_back({0, changed->key, changed->value});
    return changes;
}

std::vector<WriteBuffer::Change> WriteBuffer::changes() const {
    std::vector<Change> changes = unsorted_changes();
    sort_changes(changes);
    return changes;
}

void WriteBuffer::mark_written() {
    for (Entry* changed : changed_entries_) changed->changed = false;
    changed_entries_.clear();
}

void WriteBuffer::clear() {
    // Size the table for the same number of keys as before, because the buffer will probably be
    // filled with a similar number next time.
    slots_ = std::vector<Slot>(std::max(kMinSlots, std::bit_ceil(2 * entries_.size())));
    entries_.clear();
    filter_.assign(filter_.size(), false);
    changed_entries_.clear();
    arena_.release();
    bytes_ = 0;
}

FrozenChanges::FrozenChanges(const WriteBuffer& buffer) : changes_(buffer.unsorted_changes()) {
    size_t data_bytes = 0;
    for (const WriteBuffer::Change& change : changes_)
        data_bytes += change.key.size() + change.value.value_or("").size();
    data_.reset(new char[data_bytes]);
    bytes_ = data_bytes + changes_.size() * sizeof(WriteBuffer::Change);
    char* next = data_.get();
    const auto relocate = [&next](std::string_view& text) {
        text = {next, text.copy(next, text.size())};
        next += text.size();
    };
    for (WriteBuffer::Change& change : changes_) {
        relocate(change.key);
        if (change.value) relocate(*change.value);
    }
}

const std::vector<WriteBuffer::Change>& FrozenChanges::sorted() const {
    std::call_once(sort_once_, [this] {
        if (shared_buffer_) changes_ = shared_buffer_->unsorted_changes();
        sort_changes(changes_);
    });
    return changes_;
}

}  // namespace assent::kv
