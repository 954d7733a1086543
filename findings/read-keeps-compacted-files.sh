#!/bin/bash
# A point read is in progress while RocksDB finishes a compaction, and then returns.
#
# Expected: the compaction's input files are deleted when their last reader has finished.
# Actual: they stay on the disk until other work, such as a flush, searches for obsolete files. A
# program that refuses writes until the compaction has freed space therefore never resumes.
#
# Seen with RocksDB 7.8.3 (Debian 12) on 2026-12-31:
#   obsolete files: 0 without a reader, 3 after a Get, 0 after enabling deletions again
#
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.
# shellcheck source=findings/rocksdb.bash
. "$(dirname "$(readlink -f "$0")")/rocksdb.bash"
build <<'END'
#include <rocksdb/db.h>
#include <rocksdb/merge_operator.h>

#include <cstdio>
#include <filesystem>
#include <thread>
#include <utility>

using namespace rocksdb;
DB* db;
bool should_compact = false;

void compact() {
    std::thread([] { db->CompactRange({}, nullptr, nullptr); }).join();
}

// The operator only provides a point in time at which a Get is certain to be in progress.
struct Replace : AssociativeMergeOperator {
    const char* Name() const override { return "Replace"; }
    bool Merge(const Slice&, const Slice*, const Slice& value, std::string* result,
               Logger*) const override {
        if (std::exchange(should_compact, false)) compact();
        *result = value.ToString();
        return true;
    }
};

int count_obsolete_tables() {
    std::this_thread::sleep_for(std::chrono::seconds(2));
    int count = 0;
    for (const auto& file : std::filesystem::directory_iterator("db"))
        count += file.path().extension() == ".sst";
    std::vector<LiveFileMetaData> live;
    db->GetLiveFilesMetaData(&live);
    return count - int(live.size());
}

void add_table() {
    db->Merge({}, "key", "value");
    db->Flush({});
}

int main() {
    Options options;
    options.create_if_missing = true;
    options.merge_operator = std::make_shared<Replace>();
    if (!DB::Open(options, "db", &db).ok()) return 2;
    add_table();
    add_table();
    compact();
    std::printf("obsolete files: %d without a reader, ", count_obsolete_tables());
    add_table();
    std::string value;
    should_compact = true;
    db->Get({}, "key", &value);
    std::printf("%d after a Get, ", count_obsolete_tables());
    db->DisableFileDeletions();
    db->EnableFileDeletions(false);
    std::printf("%d after enabling deletions again\n", count_obsolete_tables());
    delete db;
}
END
timeout 60 ./program | tee seen
grep -qx 'obsolete files: 0 without a reader, 3 after a Get, 0 after enabling deletions again' seen
