#include "daemon/group/watches/key_changes.h"

#include <algorithm>

#include "common/codec/kv_write.h"
#include "proto/kv.pb.h"

namespace assent {

namespace {

// The fixed cost of a change in bytes.
constexpr uint64_t kChangeCost = 64;

struct RequestedChange {
    uint64_t ordinal;
    std::string_view key;
    std::optional<std::string_view> value;
};

// Returns the puts and deletes in `write` whose keys start with `prefix`.
std::vector<RequestedChange> list_requested_changes(const kv::Write& write,
                                                    std::string_view prefix) {
    std::vector<RequestedChange> changes;
    if (!write.parsed) {
        if (write.key.starts_with(prefix)) changes.push_back({1, write.key, write.value});
        return changes;
    }
    uint64_t ordinal = 0;
    for (const pb::KvOp& op : write.parsed->txn().ops()) {
        ++ordinal;
        if (!op.key().starts_with(prefix)) continue;
        if (op.kind() == pb::KvOp::PUT) changes.push_back({ordinal, op.key(), op.value()});
        if (op.kind() == pb::KvOp::DELETE) changes.push_back({ordinal, op.key(), std::nullopt});
    }
    return changes;
}

pb::KeyChange& append_change(const Entry& write, const RequestedChange& source,
                             pb::Watched& watched) {
    pb::KeyChange& change = *watched.add_key_changes();
    change.set_index(write.index.value);
    change.set_ordinal(source.ordinal);
    change.set_key(source.key.data(), source.key.size());
    if (source.value) {
        change.set_value(source.value->data(), source.value->size());
        change.set_version(std::max(write.fencing_number, write.index.value));
    }
    return change;
}

}  // namespace

KeyChanges::Progress KeyChanges::add_changes(const Entry& write, Frame& frame) {
    awaited_index_ = Index();
    const kv::WriteKind kind = kv::kind_of(write.data);
    if (kind == kv::WriteKind::open || kind == kv::WriteKind::renew) return Progress::complete;
    const Result<kv::Write> decoded = kv::decode_write(write.data);
    // The application stops at a write that it cannot decode, so its effect remains pending.
    const bool is_unconditional =
        decoded && (kind == kv::WriteKind::put || kind == kv::WriteKind::del);
    const auto changes =
        decoded ? list_requested_changes(*decoded, prefix_) : std::vector<RequestedChange>();
    if (decoded && changes.empty() && kind != kv::WriteKind::end) return Progress::complete;

    const WriteEffect effect =
        is_unconditional ? WriteEffect() : driver_.find_effect(write.index).value();
    switch (effect.kind) {
        case WriteEffect::Kind::pending: awaited_index_ = write.index; return Progress::pending;
        case WriteEffect::Kind::forgotten: return Progress::forgotten;
        case WriteEffect::Kind::refused: return Progress::complete;
        case WriteEffect::Kind::performed: break;
    }
    for (const RequestedChange& change : changes)
        append_change(write, change, frame.watched).set_has_more(&change != &changes.back());
    frame.bytes += kChangeCost * changes.size();
    return effect.expired_keys ? add_expired_keys(write, *effect.expired_keys, frame)
                               : Progress::complete;
}

// Examines at least one key, so that the watch advances even if the frame is already full.
KeyChanges::Progress KeyChanges::add_expired_keys(const Entry& write, const PackedKeys& keys,
                                                  Frame& frame) {
    if (!key_count_) {
        for (size_t offset = 0; offset < keys.data().size();) {
            if (keys.read(offset).starts_with(prefix_)) last_match_end_ = offset;
        }
    }
    while (key_offset_ < keys.data().size()) {
        const RequestedChange change{++key_count_, keys.read(key_offset_), std::nullopt};
        if (change.key.starts_with(prefix_)) {
            pb::KeyChange& deletion = append_change(write, change, frame.watched);
            deletion.set_has_expired(true);
            deletion.set_has_more(key_offset_ < last_match_end_);
        }
        frame.bytes += kChangeCost + change.key.size();
        if (frame.bytes >= frame.max_bytes && key_offset_ < keys.data().size())
            return Progress::partial;
    }
    key_offset_ = key_count_ = 0;
    return Progress::complete;
}

bool KeyChanges::is_waiting() const {
    return awaited_index_ &&
           driver_.find_effect(awaited_index_).value().kind == WriteEffect::Kind::pending;
}

}  // namespace assent
