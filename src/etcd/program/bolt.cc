#include "etcd/program/bolt.h"

#include <algorithm>
#include <optional>
#include <utility>

namespace assent::etcd {
namespace {

// A little-endian number at a fixed position in a structure.
struct Field {
    size_t offset;
    size_t bytes;
};

// Every page begins with this header. A long page continues in its overflow pages.
constexpr Field kPageId{0, 8}, kPageType{8, 2}, kPageEntries{10, 2}, kPageOverflow{12, 4};
constexpr size_t kPageHeaderBytes = 16;
constexpr uint16_t kBranchPage = 1, kLeafPage = 2, kMetaPage = 4, kFreeListPage = 16;

// A branch or a leaf has one element for each entry, which gives the distance to the entry's key.
constexpr Field kBranchDistance{0, 4}, kBranchKeyBytes{4, 4}, kBranchChild{8, 8};
constexpr Field kLeafIsBucket{0, 4}, kLeafDistance{4, 4}, kLeafKeyBytes{8, 4},
    kLeafValueBytes{12, 4};
constexpr size_t kElementBytes = 16;

// If the root of a bucket is 0, its only leaf follows this header.
constexpr Field kBucketRoot{0, 8};
constexpr size_t kBucketHeaderBytes = 16;

constexpr Field kMetaMagic{0, 4}, kMetaVersion{4, 4}, kMetaPageBytes{8, 4}, kMetaFreeList{32, 8},
    kMetaPageCount{40, 8}, kMetaTransaction{48, 8}, kMetaChecksum{56, 8};
constexpr size_t kMetaBucketOffset = 16, kMetaBytes = 64;
constexpr uint64_t kBoltMagic = 0xed0cdaed, kBoltVersion = 2;

constexpr uint64_t kMinPageBytes = 512, kWrittenPageBytes = 4096;
constexpr int kMaxTreeDepth = 64;

std::string_view slice(std::string_view bytes, uint64_t offset, uint64_t size) {
    require_of_dump(offset <= bytes.size() && size <= bytes.size() - offset,
                    "a structure extends beyond its page or the file");
    return bytes.substr(offset, size);
}

uint64_t get_field(std::string_view bytes, Field field) {
    bytes = slice(bytes, field.offset, field.bytes);
    uint64_t value = 0;
    for (size_t i = 0; i < field.bytes; ++i) value |= uint64_t{uint8_t(bytes[i])} << (8 * i);
    return value;
}

void set_field(std::string& bytes, Field field, uint64_t value) {
    for (size_t i = 0; i < field.bytes; ++i) bytes[field.offset + i] = char(value >> (8 * i));
}

// Returns the 64-bit FNV-1a hash of the fields before the checksum.
uint64_t hash_meta(std::string_view meta) {
    uint64_t hash = 0xcbf29ce484222325;
    for (const char byte : meta.substr(0, kMetaChecksum.offset))
        hash = (hash ^ uint8_t(byte)) * 0x100000001b3;
    return hash;
}

std::string_view read_meta(std::string_view file, uint64_t offset) {
    const std::string_view meta = slice(file, offset + kPageHeaderBytes, kMetaBytes);
    require_of_dump(get_field(meta, kMetaVersion) == kBoltVersion &&
                        get_field(meta, kMetaChecksum) == hash_meta(meta) &&
                        get_field(meta, kMetaPageBytes) >= kMinPageBytes,
                    "a meta page is damaged or has an unknown version");
    return meta;
}

}  // namespace

struct BoltReader::Walk {
    const Visitor& visit;
    std::vector<bool> is_page_used;
    std::string_view last_key;
};

// Both meta pages must be intact, because the older one would silently hide a transaction.
BoltReader::BoltReader(std::string_view file) {
    require_of_dump(file.size() >= kMinPageBytes &&
                        get_field(file.substr(kPageHeaderBytes), kMetaMagic) == kBoltMagic,
                    "the file is not a database of etcd");
    std::string_view meta = read_meta(file, 0);
    page_bytes_ = get_field(meta, kMetaPageBytes);
    const std::string_view second = read_meta(file, page_bytes_);
    if (get_field(second, kMetaTransaction) > get_field(meta, kMetaTransaction)) meta = second;
    const uint64_t page_count = get_field(meta, kMetaPageCount);
    require_of_dump(page_count <= file.size() / page_bytes_, "the file is truncated");
    pages_ = file.substr(0, page_count * page_bytes_);
    root_bucket_ = meta.substr(kMetaBucketOffset, kBucketHeaderBytes);
}

bool BoltReader::visit_bucket(std::string_view name, const Visitor& visit) const {
    std::optional<std::string_view> bucket;
    visit_tree(root_bucket_, [&](std::string_view key, std::string_view value) {
        if (key == name) bucket = value;
    });
    if (bucket) visit_tree(*bucket, visit);
    return bucket.has_value();
}

void BoltReader::visit_tree(std::string_view bucket, const Visitor& visit) const {
    Walk walk{visit, std::vector<bool>(pages_.size() / page_bytes_), {}};
    const uint64_t root = get_field(slice(bucket, 0, kBucketHeaderBytes), kBucketRoot);
    visit_page(root != 0 ? claim_page(root, walk) : bucket.substr(kBucketHeaderBytes), 0, walk);
}

// Returns a page with its overflow pages, and marks them as used.
std::string_view BoltReader::claim_page(uint64_t id, Walk& walk) const {
    require_of_dump(id < walk.is_page_used.size(), "a page is outside the file");
    const std::string_view rest = pages_.substr(id * page_bytes_);
    require_of_dump(get_field(rest, kPageId) == id, "a page has the wrong number");
    const uint64_t count = get_field(rest, kPageOverflow) + 1;
    const std::string_view page = slice(rest, 0, count * page_bytes_);
    for (uint64_t i = id; i < id + count; ++i) {
        require_of_dump(!walk.is_page_used[i], "a page is used twice");
        walk.is_page_used[i] = true;
    }
    return page;
}

void BoltReader::visit_page(std::string_view page, int depth, Walk& walk) const {
    const uint64_t type = get_field(page, kPageType);
    require_of_dump(type == kBranchPage || type == kLeafPage, "a page has the wrong type");
    require_of_dump(depth < kMaxTreeDepth, "a tree is too deep");
    const uint64_t elements_end = kPageHeaderBytes + get_field(page, kPageEntries) * kElementBytes;
    uint64_t used_bytes = elements_end;
    for (uint64_t offset = kPageHeaderBytes; offset < elements_end; offset += kElementBytes) {
        const std::string_view element = slice(page, offset, kElementBytes);
        if (type == kBranchPage) {
            visit_page(claim_page(get_field(element, kBranchChild), walk), depth + 1, walk);
            continue;
        }
        const uint64_t start = offset + get_field(element, kLeafDistance);
        const auto key = slice(page, start, get_field(element, kLeafKeyBytes));
        const auto value = slice(page, start + key.size(), get_field(element, kLeafValueBytes));
        require_of_dump(start >= used_bytes, "two entries overlap");
        require_of_dump(key > walk.last_key, "the entries are out of order");
        used_bytes = start + key.size() + value.size();
        walk.last_key = key;
        walk.visit(key, value);
    }
}

void BoltWriter::add_entry(std::string key, std::string value) {
    append({std::move(key), std::move(value)});
}

void BoltWriter::finish_bucket(const std::string& name) { buckets_[name] = finish_tree(); }

void BoltWriter::finish_file() {
    constexpr uint64_t kFreeListId = 2;
    for (const auto& [name, header] : buckets_) append({name, header, 0, true});
    std::string meta(kMetaBytes, '\0');
    meta.replace(kMetaBucketOffset, kBucketHeaderBytes, finish_tree());
    set_field(meta, kMetaMagic, kBoltMagic);
    set_field(meta, kMetaVersion, kBoltVersion);
    set_field(meta, kMetaPageBytes, kWrittenPageBytes);
    set_field(meta, kMetaFreeList, kFreeListId);
    set_field(meta, kMetaPageCount, next_page_);
    write_page(kFreeListId, kFreeListPage, 0, {});
    for (uint64_t id = 0; id < kFreeListId; ++id) {
        set_field(meta, kMetaTransaction, id);
        set_field(meta, kMetaChecksum, hash_meta(meta));
        write_page(id, kMetaPage, 0, meta);
    }
}

// bbolt requires two children in every branch. A full page therefore passes its last entry on to
// the next page, which would otherwise have a single entry if it is the last one.
void BoltWriter::append(Entry entry) {
    const auto measure = [](const Entry& one) {
        return kElementBytes + one.key.size() + one.value.size();
    };
    if (entries_.size() > 2 && kPageHeaderBytes + entry_bytes_ > kWrittenPageBytes) {
        Entry last = std::move(entries_.back());
        entries_.pop_back();
        flush_page();
        append(std::move(last));
    }
    entry_bytes_ += measure(entry);
    entries_.push_back(std::move(entry));
}

void BoltWriter::flush_page() {
    const bool is_branch = !entries_.empty() && entries_[0].child != 0;
    std::string body(entries_.size() * kElementBytes, '\0');
    size_t offset = 0;
    for (const Entry& entry : entries_) {
        std::string element(kElementBytes, '\0');
        set_field(element, is_branch ? kBranchDistance : kLeafDistance, body.size() - offset);
        set_field(element, is_branch ? kBranchKeyBytes : kLeafKeyBytes, entry.key.size());
        if (is_branch) {
            set_field(element, kBranchChild, entry.child);
        } else {
            set_field(element, kLeafIsBucket, entry.is_bucket);
            set_field(element, kLeafValueBytes, entry.value.size());
        }
        body.replace(offset, kElementBytes, element).append(entry.key).append(entry.value);
        offset += kElementBytes;
    }
    parents_.push_back({entries_.empty() ? "" : entries_[0].key, {}, next_page_});
    write_page(next_page_, is_branch ? kBranchPage : kLeafPage, entries_.size(), body);
    entries_.clear();
    entry_bytes_ = 0;
}

// Writes the last leaf and all branches, and returns the header of the bucket.
std::string BoltWriter::finish_tree() {
    for (flush_page(); parents_.size() > 1; flush_page()) {
        for (Entry& entry : std::exchange(parents_, {})) append(std::move(entry));
    }
    std::string header(kBucketHeaderBytes, '\0');
    set_field(header, kBucketRoot, std::exchange(parents_, {})[0].child);
    return header;
}

void BoltWriter::write_page(uint64_t id, uint16_t type, size_t count, std::string_view body) {
    const uint64_t overflow = (kPageHeaderBytes + body.size() - 1) / kWrittenPageBytes;
    std::string page((overflow + 1) * kWrittenPageBytes, '\0');
    set_field(page, kPageId, id);
    set_field(page, kPageType, type);
    set_field(page, kPageEntries, count);
    set_field(page, kPageOverflow, overflow);
    std::ranges::copy(body, page.begin() + kPageHeaderBytes);
    write_(id * kWrittenPageBytes, page);
    next_page_ = std::max(next_page_, id + overflow + 1);
}

}  // namespace assent::etcd
