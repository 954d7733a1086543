// Fuzzes the position inside an author's store, and the trailer of its snapshots.
#include <sys/mman.h>
#include <unistd.h>

#include "client/storage/output.h"
#include "client/storage/position.h"
#include "consensus/core/assert.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    using namespace assent::storage;
    const std::string text(data, data + size);
    try {
        ASSENT_ASSERT(format_position(parse_position(text)) == text);
    } catch (const assent::Failure& failure) {
        ASSENT_ASSERT(*failure.what() != '\0');
    }

    const int fd = ::memfd_create("snapshot", 0);
    ASSENT_ASSERT(::write(fd, data, size) == ssize_t(size));
    append_trailer(fd, {.active = 2, .attempted = 3});
    ASSENT_ASSERT(remove_trailer(fd, uint64_t(::lseek(fd, 0, SEEK_END))).attempted == 3);
    ASSENT_ASSERT(::lseek(fd, 0, SEEK_END) == off_t(size));
    try {
        remove_trailer(fd, size);
    } catch (const assent::Failure&) {
        ASSENT_ASSERT(::lseek(fd, 0, SEEK_END) == off_t(size));
    }
    ::close(fd);
    return 0;
}
