#include "common/base/descriptors.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <utility>

#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/spare_fds.h"

namespace assent {

size_t raise_descriptor_limit() {
    rlimit limit{};
    if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return 0;
    const rlimit raised_limit{limit.rlim_max, limit.rlim_max};
    return ::setrlimit(RLIMIT_NOFILE, &raised_limit) == 0 ? raised_limit.rlim_cur : limit.rlim_cur;
}

namespace {

// The device and inode number of an open file. Both are zero if the file is unknown.
using FileIdentity = std::pair<dev_t, ino_t>;
// Identifies the placeholder pipe that reserve_fd_zero() has put at descriptor 0.
FileIdentity fd_zero_identity;

FileIdentity file_identity(int fd) {
    struct stat status {};
    return ::fstat(fd, &status) == 0 ? FileIdentity(status.st_dev, status.st_ino) : FileIdentity();
}

// Puts a placeholder at descriptor 0. A file that is already open there is closed only if
// `replace_stdin` is true. Returns false if another file occupies descriptor 0 or if no pipe can be
// created.
bool reserve_fd_zero(bool replace_stdin) {
    // A pipe has a unique inode, so it can be recognized later. Reads return end of file, because
    // the write end is closed when this function returns.
    int pipe_fds[2];
    if (::pipe2(pipe_fds, O_CLOEXEC) != 0) return false;
    const Fd write_end(pipe_fds[1]);
    Fd fd(pipe_fds[0]);
    if (fd.get() != 0 && replace_stdin) fd = Fd(::dup3(fd.get(), 0, O_CLOEXEC));
    if (fd.get() != 0) return false;
    fd.release();
    fd_zero_identity = file_identity(0);
    return true;
}

}  // namespace

int wrap_libqb_connect(const std::function<int()>& connect) {
    return SpareFds::instance().run_with_free_fds([&] {
        if (fd_zero_identity == FileIdentity() && !reserve_fd_zero(true)) return connect();
        const int result = connect();
        if (file_identity(0) == fd_zero_identity || reserve_fd_zero(false)) return result;
        ASSENT_ERROR(
            "exiting because libqb closed file descriptor 0 and the descriptor was reused for "
            "another file, so data could be written to the wrong file. Restart the program");
        log_close();
        ::_exit(1);
    });
}

bool reserve_standard_streams() {
    for (int fd = 0; fd <= 2; ++fd) {
        if (::fcntl(fd, F_GETFD) < 0 && ::open("/dev/null", fd == 0 ? O_WRONLY : O_RDONLY) != fd)
            return false;
    }
    return true;
}

}  // namespace assent
