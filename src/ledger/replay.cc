#include "ledger/replay.h"

#include <fmt/format.h>

#include <algorithm>

#include "core/text.h"
#include "ledger/advice.h"
#include "ledger/state_file.h"
#include "wire/compaction_point_codec.h"

namespace assent::ledger {
namespace {

constexpr size_t kCompactionPointReadBytes = 64 << 10;

// Follows the chain of records through all segments and builds the ReplayResult.
class Replayer {
  public:
    Replayer(const std::string& dir, const Segments& segments, const RecordVisitor& visit)
        : dir_(dir), segments_(segments), visit_(visit) {}

    ReplayResult run() {
        for (auto it = segments_.begin(); it != segments_.end(); ++it) {
            if (replay_segment(it->second)) continue;
            throw_if_corrupt(it);
            break;
        }
        if (!result_.outline.first && !result_.outline.last.index)
            result_.outline.last = result_.outline.compaction_point;
        if (!result_.outline.first && result_.outline.last != result_.outline.compaction_point) {
            throw_damaged(
                segments_.begin()->second, kBlockBytes,
                fmt::format(
                    "the segment continues after entry {}, but the ledger contains no entries",
                    result_.outline.last.index));
        }
        return std::move(result_);
    }

  private:
    [[noreturn]] void throw_damaged(const Segment& segment, uint64_t offset,
                                    const std::string& reason) const {
        throw Failure(fmt::format("{} is damaged at offset {}: {}.{}", segment.path, offset, reason,
                                  recovery_advice(dir_)));
    }

    // Replays one segment. Returns true if it has an end record. Otherwise the chain stops in this
    // segment, at result_.offset.
    bool replay_segment(const Segment& segment) {
        BufferedReader reader(*segment.file, std::min<uint64_t>(kReadAheadBytes, segment.capacity));
        result_.segment = segment.number;
        result_.offset = kBlockBytes;
        result_.segment_ended = false;
        while (!result_.segment_ended) {
            auto record = read_record(reader, segment, result_.offset);
            if (!record) throw Failure(record.error() + "." + recovery_advice(dir_));
            const RecordHeader& header = record->header;
            // The predecessor of the very first record may have been compacted, so it cannot be
            // checked.
            const bool is_chained = header.prev_crc == result_.prev_crc || !has_records_;
            if (!record->is_valid || !is_chained) {
                if (record->has_valid_header && is_chained) record_torn_bytes(segment, header);
                return false;
            }
            if (visit_) visit_(segment, result_.offset, header, record->payload);
            apply(segment, header, record->payload);
            has_records_ = true;
            result_.prev_crc = header.crc;
            result_.start_number = header.start_number;
            result_.offset += record_bytes(header.payload_size);
        }
        return true;
    }

    void record_torn_bytes(const Segment& segment, const RecordHeader& header) {
        auto size = segment.file->size();
        if (!size) throw Failure(size.error() + "." + recovery_advice(dir_));
        result_.torn_bytes =
            std::min<uint64_t>(record_bytes(header.payload_size), *size - result_.offset);
    }

    // Applies a record to result_. The record's checksum is valid, so a contradiction with earlier
    // records cannot be explained by an incomplete write and is always reported as damage.
    void apply(const Segment& segment, const RecordHeader& header, std::string_view payload) {
        Outline& outline = result_.outline;
        const auto require = [&](bool condition, const char* field) {
            if (condition) return;
            throw_damaged(
                segment, result_.offset,
                fmt::format("the {} record is inconsistent with the preceding records (invalid {})",
                            name_of(header.kind), field));
        };
        require(header.start_number >= result_.start_number, "start number");
        require((header.kind == RecordKind::start) == (result_.offset == kBlockBytes),
                "position in the segment");
        switch (header.kind) {
            case RecordKind::start: {
                const std::optional<Index> accepted_index = decode_start(payload);
                require(accepted_index.has_value(), "size");
                const Position last{Epoch(header.epoch), Index(header.index)};
                if (!has_records_) outline.accepted_index = *accepted_index;
                if (!outline.last.index) outline.last = last;
                require(outline.last == last && outline.accepted_index == *accepted_index,
                        "index, epoch or accepted index");
                break;
            }
            case RecordKind::entry: {
                const Position position{Epoch(header.epoch), Index(header.index)};
                require(outline.can_append(position), "index or epoch");
                outline.append(position);
                result_.table.append(position.index, {segment.number, result_.offset});
                if (header.flags & kAcceptedFlag) outline.accepted_index = position.index;
                break;
            }
            case RecordKind::truncate:
                require(header.index > 0, "index");
                outline.truncate(Index(header.index));
                result_.table.truncate(Index(header.index));
                break;
            case RecordKind::accepted_index: outline.accepted_index = Index(header.index); break;
            case RecordKind::end: result_.segment_ended = true; break;
            case RecordKind::close: break;
            case RecordKind::compaction_point:
            case RecordKind::begin: {
                const Position position{Epoch(header.epoch), Index(header.index)};
                require(position.index && (header.kind == RecordKind::begin ||
                                           !outline.last.index || position <= outline.last),
                        "index or epoch");
                outline.compaction_point = position;
                result_.compaction_point = {segment.number, result_.offset};
                if (header.kind == RecordKind::compaction_point) break;
                outline.begin_after(position);
                result_.table.truncate(Index(1));
                break;
            }
        }
    }

    // The record chain stops in segment `last` at result_.offset. Throws if that break was caused
    // by corruption rather than by an incomplete write. Only the last write can be incomplete. If a
    // later record was written after the data at the break had been synced, that data must have
    // been damaged afterwards.
    void throw_if_corrupt(Segments::const_iterator last) const {
        const uint64_t break_offset = result_.offset;
        if (const uint64_t proof_offset =
                find_later_record_or_throw(last->second, break_offset + kRecordAlign,
                                           break_offset)) {
            throw_damaged(last->second, break_offset,
                          fmt::format("the record is invalid. A valid record follows at offset {}, "
                                      "which indicates corruption rather than an incomplete write",
                                      proof_offset));
        }
        for (auto it = std::next(last); it != segments_.end(); ++it) {
            const uint64_t proof_offset = find_later_record_or_throw(it->second, kBlockBytes, 0);
            if (proof_offset == 0) continue;
            throw_damaged(last->second, break_offset,
                          fmt::format("valid records end here but resume in {} at offset {}, which "
                                      "indicates corruption rather than an incomplete write",
                                      it->second.path, proof_offset));
        }
    }

    uint64_t find_later_record_or_throw(const Segment& segment, uint64_t from,
                                        uint64_t break_offset) const {
        const Result<uint64_t> offset = find_later_record(segment, from, break_offset);
        if (!offset) throw Failure(offset.error() + "." + recovery_advice(dir_));
        return *offset;
    }

    const std::string& dir_;
    const Segments& segments_;
    const RecordVisitor& visit_;
    ReplayResult result_;
    bool has_records_ = false;
};

CompactionPointPtr read_compaction_point(const std::string& dir, const Segment& segment,
                                         const ReplayResult& replayed) {
    BufferedReader reader(*segment.file, kCompactionPointReadBytes);
    auto record = read_record(reader, segment, replayed.compaction_point.offset);
    Result<CompactionPointPtr> compaction_point =
        record ? wire::decode_compaction_point(record->payload)
               : Result<CompactionPointPtr>(Error{record.error()});
    if (compaction_point && (*compaction_point)->position != replayed.outline.compaction_point)
        compaction_point =
            Result<CompactionPointPtr>(Error{"its position does not match the record header"});
    if (compaction_point) return *compaction_point;
    throw Failure(fmt::format("the compaction point at offset {} of {} is invalid: {}.{}",
                              replayed.compaction_point.offset, segment.path,
                              compaction_point.error(), recovery_advice(dir)));
}

std::string describe_ballot_files(const std::string& dir) {
    return fmt::format("the ballot files {0}/{1} and {0}/{2}", dir, StateFile::kNames[0],
                       StateFile::kNames[1]);
}

// Throws if a segment that the state block does not list contains records. A segment receives
// records only after the state files list it, so the state files must have been rolled back.
void check_unlisted_segments(Env& env, const std::string& dir, const StateBlock& state) {
    auto names = env.list(dir);
    if (!names) throw Failure(names.error());
    for (const std::string& name : *names) {
        const auto number = uint32_t(segment_number(name));
        if (number <= state.last_segment) continue;
        const std::string path = dir + "/" + name;
        auto file = env.open(path, Env::Access::read);
        if (!file) throw Failure(file.error());
        BufferedReader reader(**file, size_t(2) * kBlockBytes);
        const auto header_bytes = reader.read(0, kBlockBytes);
        if (!header_bytes) throw Failure(header_bytes.error());
        SegmentBlock block;
        const BlockError error = decode_segment(*header_bytes, block);
        if (error == BlockError::newer) throw Failure(path + kNewerVersionMessage);
        if (error == BlockError::older) throw Failure(path + kOlderVersionMessage);
        if (error != BlockError::none) continue;
        const Segment segment{number, compute_segment_tag(block), 0, 0, path, std::move(*file)};
        const auto record = read_record(reader, segment, kBlockBytes);
        if (!record) throw Failure(record.error());
        if (record->is_valid) {
            throw Failure(
                fmt::format("{} do not list {}, although that segment contains records. The ballot "
                            "files were probably restored from an old backup.{}",
                            describe_ballot_files(dir), path, recovery_advice(dir)));
        }
    }
}

}  // namespace

CompactionPointPtr check_consistency(Env& env, const std::string& dir, const StateBlock& state,
                                     const Segments& segments, const ReplayResult& replayed) {
    CompactionPointPtr compaction_point;
    if (replayed.compaction_point.segment)
        compaction_point =
            read_compaction_point(dir, segments.at(replayed.compaction_point.segment), replayed);
    if (const Outline& outline = replayed.outline;
        outline.first > next(outline.compaction_point.index)) {
        throw Failure(
            fmt::format("the ledger in {} begins with entry {}, but no compaction point covers the "
                        "earlier entries.{}",
                        dir, outline.first, recovery_advice(dir)));
    }
    // A state block that is older than the records may be missing votes that this node has cast.
    if (std::max<uint64_t>(state.sequence, state.state.forgotten_start_count) <
        replayed.start_number) {
        throw Failure(
            fmt::format("{} are older than the last record of the ledger. Either they were "
                        "restored from an old backup, or the disk lost synced writes.{}",
                        describe_ballot_files(dir), recovery_advice(dir)));
    }
    check_unlisted_segments(env, dir, state);
    return compaction_point;
}

ReplayResult replay(const std::string& dir, const Segments& segments, const RecordVisitor& visit) {
    return Replayer(dir, segments, visit).run();
}

ReplayResult inspect_ledger(Env& env, const std::string& dir, const RecordVisitor& visit) {
    if (auto files = env.list(dir); !files) throw Failure(files.error());
    auto lock = env.lock(dir);
    if (!lock) throw Failure(lock.error(), 75);
    StateBlock state;
    StateFile file(env, dir);
    if (!file.load(state, Env::Access::read))
        throw Failure(fmt::format("there is no ledger in {}", dir));
    Segments segments;
    for (uint64_t n = state.first_segment; n <= state.last_segment; ++n) {
        segments.emplace(uint32_t(n), open_segment(env, dir, uint32_t(n), state.state.ledger,
                                                   Env::Access::read));
    }
    ReplayResult replayed = replay(dir, segments, visit);
    check_consistency(env, dir, state, segments, replayed);
    return replayed;
}

}  // namespace assent::ledger
