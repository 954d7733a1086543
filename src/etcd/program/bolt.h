// Reads and writes version 2 of the file format of bbolt, which is the database of etcd. A file
// contains named buckets, each of which is a B+ tree of pages. Only little-endian files are
// supported. Nothing here is thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/failure.h"

namespace assent::etcd {

// Throws Failure with the message `problem` unless a snapshot meets `condition`.
inline void require_of_dump(bool condition, const char* problem) {
    if (!condition) throw Failure(problem);
}

// Reads an untrusted file, and throws Failure if it is malformed. No byte can belong to two entries
// of a bucket, so time and memory are linear in the size of the file.
class BoltReader {
  public:
    using Visitor = std::function<void(std::string_view key, std::string_view value)>;

    // `file` must outlive the reader. Bytes after the last page are ignored.
    explicit BoltReader(std::string_view file);

    // Passes the entries of a bucket to `visit` in ascending order, as parts of the file. Returns
    // false if the bucket does not exist.
    bool visit_bucket(std::string_view name, const Visitor& visit) const;

  private:
    struct Walk;

    void visit_tree(std::string_view bucket, const Visitor& visit) const;
    std::string_view claim_page(uint64_t id, Walk& walk) const;
    void visit_page(std::string_view page, int depth, Walk& walk) const;

    std::string_view pages_;
    std::string_view root_bucket_;
    uint64_t page_bytes_ = 0;
};

// Writes a new file, one bucket after the other.
class BoltWriter {
  public:
    using WriteAt = std::function<void(uint64_t offset, std::string_view bytes)>;

    explicit BoltWriter(WriteAt write) : write_(std::move(write)) {}

    // Adds an entry to the current bucket. The keys must be in ascending order.
    void add_entry(std::string key, std::string value);
    // Stores the entries that were added since the previous call as the bucket `name`.
    void finish_bucket(const std::string& name);
    // Completes the file.
    void finish_file();

  private:
    struct Entry {
        std::string key;
        std::string value;
        // In a branch, the page whose first key is `key`.
        uint64_t child = 0;
        bool is_bucket = false;
    };

    void append(Entry entry);
    void flush_page();
    std::string finish_tree();
    void write_page(uint64_t id, uint16_t type, size_t count, std::string_view body);

    const WriteAt write_;
    // The entries of the current page, and one entry for each earlier page of the same level.
    std::vector<Entry> entries_;
    std::vector<Entry> parents_;
    size_t entry_bytes_ = 0;
    std::map<std::string, std::string> buckets_;
    // The file begins with two meta pages and the list of free pages.
    uint64_t next_page_ = 3;
};

}  // namespace assent::etcd
