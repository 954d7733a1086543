#include "consensus/repair/scrubber.h"

#include <fmt/format.h>

#include "consensus/ledger/state_file.h"

namespace assent::repair {
namespace {

// A write to a slow disk has to wait for the read that is in progress.
constexpr size_t kScrubReadBytes = 32 << 10;

std::string read_uncached_page(ledger::File& file, uint64_t offset) {
    // If the cache cannot be dropped, reading from it is the best that remains.
    (void)file.drop_cache();
    return ledger::read_page(file, offset).value_or("");
}

}  // namespace

Scrubber::Step Scrubber::step(uint64_t max_bytes) {
    const ledger::LedgerImage image = image_();
    cluster_ = image.cluster;
    const uint32_t segment = segment_, offset = link_.offset;
    const Progress progress = follow_chain(image, max_bytes);
    if (progress == Progress::stopped) {
        // The examination is repeated only if the entry that follows the gap was still missing.
        const bool is_known = gap_ && segment == segment_ && offset == link_.offset &&
                              (make_request().last || examined_end_ == image.end());
        if (!is_known) examine_gap();
        return {true, check_copies(image)};
    }
    gap_.reset();
    damage_.clear();
    if (progress == Progress::paused) return {};
    segment_ = 0;
    return {true, check_copies(image)};
}

Scrubber::Progress Scrubber::follow_chain(const ledger::LedgerImage& image, uint64_t max_bytes) {
    const ledger::Segments views = image.make_views();
    if (views.empty()) return Progress::finished;
    if (!views.contains(segment_)) {
        segment_ = views.begin()->first;
        link_ = {};
    }
    for (uint64_t bytes = 0; views.contains(segment_);) {
        const ledger::Segment& view = views.at(segment_);
        (void)view.file->drop_cache();
        ledger::ChainReader chain(view, link_, ledger::ChainReader::Shadow::ignore,
                                  kScrubReadBytes);
        while (segment_ == view.number) {
            if (ledger::Location{segment_, link_.offset} >= image.end()) return Progress::finished;
            if (bytes >= max_bytes) return Progress::paused;
            const std::optional<ledger::ParsedRecord> record = chain.next();
            if (!record) return Progress::stopped;
            bytes += ledger::record_bytes(record->header.payload_size);
            link_ = chain.link();
            if (record->header.kind != ledger::RecordKind::end) continue;
            ++segment_;
            link_.offset = ledger::kFirstRecordOffset;
        }
    }
    return Progress::finished;
}

// Replays the ledger, because the chain also stops if its segment was reused or repaired since the
// previous step, and because the repair needs the locations of the earlier entries.
void Scrubber::examine_gap() {
    gap_.reset();
    damage_.clear();
    const ledger::LedgerImage image = image_();
    ledger::Segments views = image.make_views();
    // The shadow page must not hide the damage, because it will be overwritten.
    for (auto& [number, view] : views)
        view = make_view(view, ledger::Overlay{ledger::kShadowOffset, ledger::pad_to_page({'\0'})});
    segment_ = 0;
    ledger::ReplayResult prefix;
    try {
        prefix = ledger::replay(image.dir, views);
    } catch (const Failure&) {
        // Recovery has accepted these records, so they contradict each other only if a segment was
        // reused during the replay.
        return;
    }
    const ledger::Location stop{prefix.segment, prefix.link.offset};
    if (stop >= image.end() || !image_().files.contains(stop.segment)) return;
    segment_ = prefix.segment;
    link_ = prefix.link;
    examined_end_ = image.end();
    damage_ = fmt::format("{} is damaged or unreadable at offset {}", views.at(segment_).path,
                          link_.offset);
    gap_.emplace(image.dir, std::move(prefix));
}

// Checks the data of which the ledger has a second copy. A concurrent write can look like damage,
// which causes only a needless repair.
ledger::LedgerRepair Scrubber::check_copies(const ledger::LedgerImage& image) const {
    ledger::LedgerRepair repair;
    for (int copy = 0; copy < 2; ++copy) {
        auto file =
            env_.open(image.dir + "/" + ledger::StateFile::kNames[copy], ledger::Env::Access::read);
        ledger::StateBlock state;
        if (file && decode_state(read_uncached_page(**file, 0).substr(0, ledger::kBlockBytes),
                                 state) != ledger::BlockError::none)
            repair.state_copy = copy;
    }
    for (const auto& [number, segment] : image.files) {
        ledger::SegmentBlock header;
        if (decode_segment(read_uncached_page(*segment.file, 0).substr(0, ledger::kBlockBytes),
                           header) != ledger::BlockError::none)
            repair.headers.push_back(number);
        // An empty patch copies a deleted file, which is still open, back into the directory.
        if (env_.is_missing(segment.path) &&
            !env_.is_missing(image.dir + "/" + ledger::StateFile::kNames[0]))
            repair.patch.emplace().segment = number;
    }
    if (image.files.empty()) return repair;
    const auto check_tail = [&](uint64_t offset, size_t size) {
        ledger::File& file = *image.files.rbegin()->second.file;
        if (size &&
            !read_uncached_page(file, offset).starts_with(image.tail->bytes.substr(0, size)))
            repair.tail_copies.push_back(offset);
    };
    check_tail(image.tail->offset, image.tail_bytes_at_home);
    check_tail(ledger::kShadowOffset, image.tail_bytes_in_shadow);
    // On a busy ledger, the shadow page may already mirror a later page.
    if (image_().end() != image.end()) repair.tail_copies.clear();
    return repair;
}

ledger::LedgerRepair Scrubber::plan_repair(std::span<const Response> responses) const {
    ledger::LedgerRepair repair;
    repair.patch = gap_->fill(responses);
    if (repair.patch && !gap_->try_patch(*repair.patch)) repair.patch.reset();
    return repair;
}

}  // namespace assent::repair
