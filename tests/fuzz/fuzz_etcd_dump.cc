// Reads a snapshot file of etcd. The keys must not be larger than the file, and all contents must
// survive an export and a second import.
#include "common/base/failure.h"
#include "consensus/core/assert.h"
#include "etcd/program/store_dump.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    using namespace assent::etcd;
    try {
        read_assent_dump({reinterpret_cast<const char*>(data), size});
    } catch (const assent::Failure&) {
        // The export reads this other format from a backup.
    }
    StoreDump dump;
    try {
        dump = read_etcd_dump({reinterpret_cast<const char*>(data), size});
    } catch (const assent::Failure&) {
        return 0;
    }
    size_t key_bytes = 0;
    for (const auto& [name, key] : dump.keys) key_bytes += key.encoded.size();
    ASSENT_ASSERT(key_bytes <= size);

    std::string file;
    write_etcd_dump(dump, [&file](uint64_t offset, std::string_view bytes) {
        if (file.size() < offset) file.resize(offset);
        file.replace(offset, bytes.size(), bytes);
    });
    const StoreDump copy = read_etcd_dump(file);
    ASSENT_ASSERT(copy.keys == dump.keys && copy.leases.size() == dump.leases.size());
    ASSENT_ASSERT(copy.revision == dump.revision);
    ASSENT_ASSERT(copy.auth.SerializeAsString() == dump.auth.SerializeAsString());
    return 0;
}
