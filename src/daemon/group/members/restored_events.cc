#include "daemon/group/members/restored_events.h"

#include "common/codec/backlog_records.h"

namespace assent {

void RestoredEvents::add(const Entry& entry) {
    next_entry_ = next(entry.index);
    if (entry.kind != EntryKind::members) return;
    pb::MemberTable table;
    table.ParseFromString(entry.data);
    const std::string& piece = table.restored().piece();
    // No further piece follows a table that lacks the restored backlog or has abandoned it.
    is_broken_ |=
        !table.has_restored() || table.restored().is_abandoned() || piece.size() > missing_bytes_;
    if (is_broken_) return;
    buffer_ += piece;
    missing_bytes_ -= piece.size();
}

pb::MemberEvents::Event* RestoredEvents::take() {
    while (!is_broken_ && taken_count_ == record_.events_size()) {
        const std::optional<size_t> size = wire::decode_backlog_record(buffer_, record_);
        if (size == 0u) return nullptr;
        is_broken_ = !size;
        buffer_.erase(0, size.value_or(0));
        taken_count_ = 0;
    }
    is_broken_ = is_broken_ || Index(record_.events(taken_count_).index()) > end_index_;
    return is_broken_ ? nullptr : record_.mutable_events(taken_count_++);
}

}  // namespace assent
