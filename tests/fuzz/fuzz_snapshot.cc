// Fuzzes the snapshot file reader. An accepted file must be fully readable and identical to what
// the writer would produce. The first input byte selects whether to repair the checksums, so that
// the code behind them is reached too.
#include <fcntl.h>
#include <unistd.h>

#include <cstdlib>

#include "common/base/crc32c.h"
#include "common/base/snapshot_file.h"
#include "consensus/core/assert.h"
#include "heap_bound.h"
#include "input.h"

namespace {

using namespace assent;

constexpr size_t kFixedHeaderBytes = 56;
constexpr size_t kHistoryBytes = 40;
constexpr size_t kVersion2HistoryBytes = 24;

void put(std::string& file, size_t at, uint32_t value) {
    std::string bytes;
    fuzz::put_number(value, 4, bytes);
    file.replace(at, 4, bytes);
}

// Repairs the checksum of the data and then that of the header, whose position depends on the
// length of the name.
void repair_checksums(std::string& file) {
    if (file.size() < kFixedHeaderBytes + 4) return;
    const size_t name = uint8_t(file[52]) | size_t(uint8_t(file[53])) << 8;
    const size_t checked =
        kFixedHeaderBytes + name + (file[8] == 2 ? kVersion2HistoryBytes : kHistoryBytes);
    if (file.size() < checked + 4) return;
    put(file, 48, crc32c(std::string_view(file).substr(checked + 4)));
    put(file, checked, crc32c(std::string_view(file).substr(0, checked)));
}

class File {
  public:
    File() {
        const int fd = ::mkostemp(path_.data(), O_CLOEXEC);
        ASSENT_ASSERT(fd >= 0);
        fd_ = Fd(fd);
    }
    ~File() { ::unlink(path_.c_str()); }
    const std::string& path() const { return path_; }
    void write(const std::string& bytes) const {
        ASSENT_ASSERT(::ftruncate(fd_.get(), 0) == 0);
        ASSENT_ASSERT(::pwrite(fd_.get(), bytes.data(), bytes.size(), 0) == ssize_t(bytes.size()));
    }

  private:
    std::string path_ = "/tmp/assent-fuzz-XXXXXX";
    Fd fd_;
};

void check_accepted_file(const SnapshotReader& reader, const SnapshotHeader& header,
                         const std::string& bytes) {
    ASSENT_ASSERT(header.group.size() <= kMaxGroupNameBytes);
    const std::string head = bytes.substr(0, bytes.size() - header.bytes);
    ASSENT_ASSERT(head == encode_snapshot_header(header) &&
                  head.size() == encoded_header_size(header));
    const auto state = reader.read(0, bytes.size());
    ASSENT_ASSERT(state && *state == bytes.substr(head.size()) &&
                  crc32c(*state) == header.checksum);
    const auto half = reader.read(header.bytes / 2, bytes.size());
    ASSENT_ASSERT(half && half->size() == header.bytes - header.bytes / 2);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    static const File file;
    fuzz::Input input(data, size);
    const bool has_valid_checksums = input.byte() & 1;
    std::string bytes(input.rest());
    if (has_valid_checksums) repair_checksums(bytes);
    file.write(bytes);
    const fuzz::HeapBound bound((3u << 20) + 8 * size);
    SnapshotReader reader;
    const auto header = reader.open(file.path());
    if (header)
        check_accepted_file(reader, *header, bytes);
    else
        ASSENT_ASSERT(header.error().starts_with(file.path() + ": "));
    return 0;
}
