// usage: assent-test-ledger DIRECTORY
//
// Prints one line "INDEX EPOCH CRC" per entry of a ledger, so that tests can compare ledgers.
// Truncated entries are omitted. The daemon must not be running, and the ledger is not modified.
#include <cstdio>
#include <map>
#include <string>

#include "common/base/crc32c.h"
#include "common/base/failure.h"
#include "consensus/ledger/env.h"
#include "consensus/ledger/replay.h"
#include "consensus/wire/entry_codec.h"

using namespace assent;

namespace {

struct Summary {
    uint64_t epoch;
    uint32_t crc;
};

int dump(const std::string& directory) {
    std::map<uint64_t, Summary> entries;
    ledger::inspect_ledger(ledger::posix_env(), directory,
                           [&](const ledger::Segment&, uint32_t, const ledger::RecordHeader& header,
                               std::string_view payload) {
                               if (header.kind == ledger::RecordKind::begin) entries.clear();
                               if (header.kind == ledger::RecordKind::truncate)
                                   entries.erase(entries.lower_bound(header.index), entries.end());
                               if (header.kind != ledger::RecordKind::entry) return;
                               const auto run = ledger::decode_entries(header, payload);
                               if (!run) throw Failure(run.error());
                               for (const EntryPtr& entry : *run) {
                                   std::string bytes;
                                   wire::encode_entry(*entry, bytes);
                                   entries[entry->index.value] = {header.epoch, crc32c(bytes)};
                               }
                           });
    for (const auto& [index, entry] : entries)
        std::printf("%llu %llu %08x\n", static_cast<unsigned long long>(index),
                    static_cast<unsigned long long>(entry.epoch), entry.crc);
    return 0;
}

}  // namespace

int main(int argc, char** argv) {
    if (argc != 2) {
        std::fprintf(stderr, "usage: assent-test-ledger DIRECTORY\n");
        return 64;
    }
    try {
        return dump(argv[1]);
    } catch (const Failure& failure) {
        std::fprintf(stderr, "assent-test-ledger: %s\n", failure.what());
        return 1;
    }
}
