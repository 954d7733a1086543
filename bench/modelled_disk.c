/* usage: modelled-disk /dev/fd/FUSE CONTROL_FILE
 *
 * Serves one file from memory as the backing store of a loop device, and counts and delays its
 * requests. modelled_disk.py mounts the FUSE descriptor first, and describes the model. The program
 * exits when the kernel releases that mount. */
#define FUSE_USE_VERSION 31

#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

static const off_t kDiskBytes = (off_t)8 << 30;
static const double kAttributeTimeoutS = 86400;

/* The contents of the control file. modelled_disk.py sets two fields, and reads the other two. */
static struct {
    atomic_ullong flush_us;
    /* Zero means that the bandwidth is unlimited. */
    atomic_ullong bytes_per_us;
    atomic_ullong flushes;
    atomic_ullong written_bytes;
} * control;

static char* contents;
static bool has_unflushed_writes;

static bool is_in_range(size_t size, off_t offset) { return offset <= kDiskBytes - (off_t)size; }

static void wait_for_transfer(size_t size) {
    const unsigned long long bytes_per_us = control->bytes_per_us;
    if (bytes_per_us) usleep((useconds_t)(size / bytes_per_us));
}

static void handle_getattr(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info* file) {
    const struct stat status = {.st_ino = inode,
                                .st_mode = S_IFREG | 0600,
                                .st_nlink = 1,
                                .st_size = kDiskBytes};
    fuse_reply_attr(request, &status, kAttributeTimeoutS);
}

static void handle_open(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info* file) {
    file->direct_io = true;
    fuse_reply_open(request, file);
}

static void handle_read(fuse_req_t request, fuse_ino_t inode, size_t size, off_t offset,
                        struct fuse_file_info* file) {
    wait_for_transfer(size / 2);
    if (is_in_range(size, offset))
        fuse_reply_buf(request, contents + offset, size);
    else
        fuse_reply_err(request, EINVAL);
}

static void handle_write(fuse_req_t request, fuse_ino_t inode, const char* data, size_t size,
                         off_t offset, struct fuse_file_info* file) {
    if (!is_in_range(size, offset)) {
        fuse_reply_err(request, ENOSPC);
        return;
    }
    memcpy(contents + offset, data, size);
    has_unflushed_writes = true;
    control->written_bytes += size;
    wait_for_transfer(size);
    fuse_reply_write(request, size);
}

static void handle_fsync(fuse_req_t request, fuse_ino_t inode, int is_data_only,
                         struct fuse_file_info* file) {
    if (has_unflushed_writes) {
        has_unflushed_writes = false;
        control->flushes++;
        usleep((useconds_t)control->flush_us);
    }
    fuse_reply_err(request, 0);
}

int main(int argc, char** argv) {
    if (argc != 3) errx(64, "usage: modelled-disk /dev/fd/FUSE CONTROL_FILE");
    const int protection = PROT_READ | PROT_WRITE;
    control = mmap(NULL, sizeof *control, protection, MAP_SHARED, open(argv[2], O_RDWR), 0);
    if (control == MAP_FAILED) err(1, "cannot map %s", argv[2]);
    contents = mmap(NULL, (size_t)kDiskBytes, protection,
                    MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (contents == MAP_FAILED) err(1, "cannot allocate the disk");
    /* The default slack would add up to 50 microseconds to every delay. */
    prctl(PR_SET_TIMERSLACK, 1UL);

    const struct fuse_lowlevel_ops handlers = {.getattr = handle_getattr,
                                               .open = handle_open,
                                               .read = handle_read,
                                               .write = handle_write,
                                               .fsync = handle_fsync};
    struct fuse_args arguments = FUSE_ARGS_INIT(1, argv);
    struct fuse_session* session = fuse_session_new(&arguments, &handlers, sizeof handlers, NULL);
    if (!session || fuse_session_mount(session, argv[1]) != 0) errx(1, "cannot serve %s", argv[1]);
    /* libfuse would print an error if the regular unmount aborts the last request. */
    close(STDERR_FILENO);
    return fuse_session_loop(session) != 0;
}
