#include "consensus/ledger/replay.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/quarantine_files.h"
#include "consensus/core/text.h"
#include "consensus/ledger/advice.h"
#include "consensus/ledger/state_file.h"
#include "consensus/wire/compaction_point_codec.h"

namespace assent::ledger {
namespace {

constexpr size_t kCompactionPointReadBytes = 64 << 10;

// Follows the chain of records through all segments and builds the ReplayResult.
class Replayer {
  public:
    Replayer(const std::string& dir, const Segments& segments, const RecordVisitor& visit)
        : dir_(dir), segments_(segments), visit_(visit) {}

    ReplayResult run() {
        for (const auto& [number, segment] : segments_)
            result_.views.emplace(number, make_view(segment));
        for (auto it = result_.views.begin(); it != result_.views.end(); ++it) {
            if (replay_segment(it->second)) continue;
            examine_break(it);
            break;
        }
        Outline& outline = result_.outline;
        if (!outline.first && !outline.last.index) outline.last = outline.compaction_point;
        if (result_.damage.empty() && outline.lacks_compaction_point()) {
            result_.damage = fmt::format(
                "the ledger in {} lacks the entries before {}, and no compaction point covers them",
                dir_, outline.first ? outline.first : next(outline.last.index));
        }
        return std::move(result_);
    }

  private:
    static std::string describe_damage(const Segment& segment, uint64_t offset,
                                       const std::string& reason) {
        return fmt::format("{} is damaged at offset {}: {}", segment.path, offset, reason);
    }

    // Replays one segment. Returns true if it has an end record. Otherwise the chain stops in this
    // segment, at result_.link.
    bool replay_segment(Segment& view) {
        ChainReader chain(view, {kFirstRecordOffset, result_.link.prev_crc},
                          ChainReader::Shadow::use);
        result_.segment = view.number;
        result_.segment_ended = false;
        while (!result_.segment_ended) {
            const std::optional<ParsedRecord> record = chain.next();
            if (!record) break;
            const RecordHeader& header = record->header;
            if (visit_) visit_(view, record->offset, header, record->payload);
            apply(view, *record);
            has_records_ = true;
            result_.start_number = header.start_number;
            if (header.flags & kBridgeFlag) result_.is_accepted_index_lost = true;
            if (header.kind == RecordKind::close) continue;
            result_.last_record = {view.number, record->offset};
            result_.last_record_crc = header.crc;
        }
        result_.link = chain.link();
        result_.torn_bytes = result_.segment_ended ? 0 : chain.torn_bytes();
        if (const std::optional<Overlay>& page = chain.restored_page()) {
            const uint64_t used_bytes = result_.link.offset - page->offset;
            result_.restored_pages.emplace(view.number, Overlay{page->offset,
                                                                page->bytes.substr(0, used_bytes)});
            view = make_view(view, *page);
        }
        return result_.segment_ended;
    }

    // Applies a record to result_. The record's checksum is valid, so a contradiction with earlier
    // records cannot be explained by an incomplete write and is always reported as damage.
    void apply(const Segment& segment, const ParsedRecord& record) {
        const RecordHeader& header = record.header;
        Outline& outline = result_.outline;
        const auto require = [&](bool condition, const char* field) {
            if (condition) return;
            const std::string reason =
                fmt::format("the {} record is inconsistent with the preceding records (invalid {})",
                            name_of(header.kind), field);
            throw Failure(describe_damage(segment, record.offset, reason) + "." +
                          recovery_advice(dir_));
        };
        const bool was_accepted_index_lost = result_.is_accepted_index_lost;
        if (header.flags & kAcceptedFlag || header.kind == RecordKind::start ||
            header.kind == RecordKind::accepted_index || header.kind == RecordKind::begin)
            result_.is_accepted_index_lost = false;
        require(header.start_number >= result_.start_number, "start number");
        require((header.kind == RecordKind::start) == (record.offset == kFirstRecordOffset),
                "position in the segment");
        switch (header.kind) {
            case RecordKind::start: {
                const std::optional<Index> accepted_index = decode_start(record.payload);
                require(accepted_index.has_value(), "size");
                const Position last{Epoch(header.epoch), Index(header.index)};
                if (!has_records_ || was_accepted_index_lost)
                    outline.accepted_index = *accepted_index;
                if (!outline.last.index) outline.last = last;
                require(outline.last == last && outline.accepted_index == *accepted_index,
                        "index, epoch or accepted index");
                break;
            }
            case RecordKind::entry: {
                for (uint64_t i = 0; i <= header.successors; ++i) {
                    const Position position{Epoch(header.epoch), Index(header.index + i)};
                    require(outline.can_append(position), "index or epoch");
                    outline.append(position);
                    result_.table.append(position.index, {segment.number, record.offset});
                }
                if (header.flags & kAcceptedFlag) outline.accepted_index = header.last_index();
                break;
            }
            case RecordKind::truncate:
                require(header.index > 0, "index");
                outline.truncate(Index(header.index));
                result_.table.truncate(Index(header.index));
                break;
            case RecordKind::accepted_index: outline.accepted_index = Index(header.index); break;
            case RecordKind::end: result_.segment_ended = true; break;
            case RecordKind::close:
                if (const auto copy = decode_confirmation(record.payload))
                    result_.confirmation = *copy;
                break;
            case RecordKind::compaction_point:
            case RecordKind::begin: {
                const Position position{Epoch(header.epoch), Index(header.index)};
                require(position.index && (header.kind == RecordKind::begin ||
                                           !outline.last.index || position <= outline.last),
                        "index or epoch");
                outline.compaction_point = position;
                result_.compaction_point = {segment.number, record.offset};
                if (header.kind == RecordKind::begin) result_.points.clear();
                result_.points[position.index] = result_.compaction_point;
                if (header.kind == RecordKind::compaction_point) break;
                outline.begin_after(position);
                result_.table.truncate(Index(1));
                break;
            }
        }
    }

    // The record chain stops in segment `last`. Decides whether that break was caused by damage or
    // by an incomplete write. Only the last write can be incomplete. If a later record was written
    // after the data at the break had been synced, that data must have been damaged afterwards.
    void examine_break(Segments::const_iterator last) {
        const Segment& view = last->second;
        const uint64_t offset = result_.link.offset;
        bool is_damage = find_later_record(view, offset + kRecordAlign, offset) != 0 ||
                         has_later_record_in_shadow(view, offset);
        for (auto it = std::next(last); it != result_.views.end() && !is_damage; ++it)
            is_damage = find_later_record(it->second, kFirstRecordOffset, 0) != 0;
        if (is_damage) {
            result_.damage =
                describe_damage(view, offset,
                                "the record is invalid or unreadable, although it had been synced");
        } else if (view.has_damaged_header && offset == kFirstRecordOffset && has_records_) {
            result_.damage =
                describe_damage(view, 0, "both the header and the first record are invalid");
        }
        File& file = *segments_.at(view.number).file;
        result_.is_tail_ambiguous =
            result_.torn_bytes != 0 || view.has_damaged_header || !read_page(file, kShadowOffset) ||
            !read_page(file, page_start(offset)) || !read_page(file, round_up_to_page(offset));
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
    const ParsedRecord record = read_record(reader, segment, replayed.compaction_point.offset);
    Result<CompactionPointPtr> compaction_point =
        record.is_valid ? wire::decode_compaction_point(record.payload)
                        : Result<CompactionPointPtr>(Error{"the record is damaged"});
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
// records only after the state files list it, so the state files must have been rolled back. The
// exception is a ledger whose damaged part was being cut off, which is marked as rolled back.
void check_unlisted_segments(Env& env, const std::string& dir, const StateBlock& state) {
    auto names = env.list(dir);
    if (!names) throw Failure(names.error());
    for (const std::string& name : *names) {
        const auto number = uint32_t(segment_number(name));
        if (number > state.last_segment && has_records(env, dir, state, number) &&
            !state.state.rolled_back) {
            throw Failure(fmt::format(
                "{} do not list {}/{}, although that segment contains records. The ballot files "
                "were probably restored from an old backup.{}",
                describe_ballot_files(dir), dir, name, recovery_advice(dir)));
        }
    }
}

}  // namespace

Segments open_segments(Env& env, const std::string& dir, const StateBlock& state,
                       Env::Access access) {
    Segments segments;
    for (auto number = uint32_t(state.first_segment); number <= state.last_segment; ++number) {
        const Segment& segment = segments[number] = open_segment(env, dir, number, state, access);
        if (segment.remaining_bytes)
            throw LedgerDamage(describe_incomplete(segment) + "." + recovery_advice(dir));
    }
    return segments;
}

bool has_records(Env& env, const std::string& dir, const StateBlock& state, uint32_t number) {
    const std::string path = dir + "/" + segment_name(number);
    auto file = env.open(path, Env::Access::read);
    if (!file) throw Failure(file.error());
    BufferedReader reader(**file, 0);
    SegmentBlock block;
    const std::string_view header = reader.read(0, kBlockBytes);
    refuse_unknown_format(path, header);
    if (decode_segment(header, block) != BlockError::none)
        block = {state.state.ledger, number, 0, state.salt};
    const Segment segment{number, compute_segment_tag(block), 0, 0, path, std::move(*file)};
    return read_record(reader, segment, kFirstRecordOffset).is_valid;
}

std::string name_cut_directory(const std::string& dir, const StateBlock& state) {
    return fmt::format("{}/{}{}", dir, kCutDirectoryPrefix, state.sequence);
}

CompactionPointPtr check_consistency(Env& env, const std::string& dir, const StateBlock& state,
                                     const ReplayResult& replayed) {
    if (!replayed.damage.empty()) throw LedgerDamage(replayed.damage + "." + recovery_advice(dir));
    CompactionPointPtr compaction_point;
    if (const uint32_t segment = replayed.compaction_point.segment)
        compaction_point = read_compaction_point(dir, replayed.views.at(segment), replayed);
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
    ReplayResult replayed = replay(dir, open_segments(env, dir, state, Env::Access::read), visit);
    check_consistency(env, dir, state, replayed);
    return replayed;
}

}  // namespace assent::ledger
