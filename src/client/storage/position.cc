#include "client/storage/position.h"

#include <endian.h>
#include <fmt/format.h>
#include <unistd.h>

#include <array>
#include <cstring>
#include <sstream>

#include "client/storage/output.h"
#include "common/base/unknown_format.h"

namespace assent::storage {

namespace {

constexpr uint32_t kStorageFormat = 1;
constexpr std::array kTrailerMagic{'A', 'S', 'N', 'T', 'S', 'T', 'O', 'R'};

// The numbers are little-endian.
struct Trailer {
    uint32_t active = 0, attempted = 0, format = 0;
    std::array<char, 8> magic{};
};

void require_known_format(uint32_t format, const char* object) {
    if (format != kStorageFormat)
        throw Failure(describe_unknown_format(object, format, kStorageFormat), kExitConfig);
}

}  // namespace

std::string format_position(const Position& position) {
    return fmt::format("assent {} {} {} {} {} {} .", kStorageFormat, position.cluster.high,
                       position.cluster.low, position.index, position.versions.active,
                       position.versions.attempted);
}

Position parse_position(const std::string& text) {
    std::istringstream words(text);
    words.imbue(std::locale::classic());
    std::string name;
    uint32_t format = 0;
    if (words >> name >> format && name == "assent") require_known_format(format, "the store");
    Position position;
    words >> position.cluster.high >> position.cluster.low >> position.index >>
        position.versions.active >> position.versions.attempted;
    if (format_position(position) != text)
        throw Damage("open has returned a position that commit has never received");
    return position;
}

void append_trailer(int fd, Versions versions) {
    const Trailer trailer{htole32(versions.active), htole32(versions.attempted),
                          htole32(kStorageFormat), kTrailerMagic};
    errno = ENOSPC;
    if (::lseek(fd, 0, SEEK_END) < 0 || ::write(fd, &trailer, sizeof trailer) != sizeof trailer)
        throw Failure(fmt::format("cannot write the snapshot: {}", std::strerror(errno)));
}

Versions remove_trailer(int fd, uint64_t length) {
    Trailer trailer;
    if (length < sizeof trailer) return {};
    const auto start = off_t(length - sizeof trailer);
    if (::pread(fd, &trailer, sizeof trailer, start) != sizeof trailer)
        throw Failure(fmt::format("cannot read the snapshot: {}", std::strerror(errno)));
    if (trailer.magic != kTrailerMagic) return {};
    require_known_format(le32toh(trailer.format), "the snapshot");
    if (::ftruncate(fd, start) != 0)
        throw Failure(fmt::format("cannot truncate the snapshot: {}", std::strerror(errno)));
    return {le32toh(trailer.active), le32toh(trailer.attempted)};
}

}  // namespace assent::storage
