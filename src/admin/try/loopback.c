/*
 * An LD_PRELOAD library that lets several corosync processes run on one machine without namespaces
 * or privileges. assent-try(1) uses it in loopback mode.
 *
 * corosync takes four things from the machine that its configuration cannot override. This library
 * gives each node a private version of them:
 *
 *   - the PID file, which corosync locks to prevent a second instance,
 *   - the abstract Unix sockets on which libqb serves cpg, cmap and the other services,
 *   - libqb's buffers in /dev/shm, which is too small for three nodes in a default container, and
 *   - the host name, by which corosync finds itself in the nodelist.
 *
 * ASSENT_TRY_NODE_DIR names the node's directory, and its last component is the node's name. The
 * library changes nothing if that variable is not set. All functions are thread-safe.
 */

/* These settings would make the C library's headers rename or inline the functions below. */
#undef _FILE_OFFSET_BITS
#undef _FORTIFY_SOURCE
#undef _TIME_BITS
#define _GNU_SOURCE

#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/utsname.h>
#include <unistd.h>

/* Evaluates to the C library's implementation of a function that this library replaces. */
#define REAL(function) ((__typeof__(&function))dlsym(RTLD_NEXT, #function))

static const char* get_node_directory(void) { return getenv("ASSENT_TRY_NODE_DIR"); }

/* Returns `path`, or its replacement in `buffer` if each node has a private version of the file. */
static const char* redirect_path(const char* path, char buffer[PATH_MAX]) {
    static const char kLibqbPrefix[] = "/dev/shm/qb-";
    const char* directory = get_node_directory();
    if (!directory) return path;
    if (strcmp(path, "/var/run/corosync.pid") == 0 || strcmp(path, "/run/corosync.pid") == 0) {
        snprintf(buffer, PATH_MAX, "%s/corosync.lock", directory);
    } else if (strncmp(path, kLibqbPrefix, strlen(kLibqbPrefix)) == 0) {
        snprintf(buffer, PATH_MAX, "%s/%s", directory, path + strlen("/dev/"));
    } else {
        return path;
    }
    return buffer;
}

/* Copies the random characters that mkstemp() or mkdtemp() chose into the caller's template. */
static void copy_random_suffix(char* template, const char* created) {
    const size_t length = strlen("XXXXXX");
    memcpy(template + strlen(template) - length, created + strlen(created) - length, length);
}

/*
 * Returns `address`, or its replacement in `buffer` if it names an abstract Unix socket. In that
 * case `*length` is updated. assent-try limits the length of the directory so that the name fits.
 */
static const struct sockaddr* redirect_address(const struct sockaddr* address, socklen_t* length,
                                               struct sockaddr_un* buffer) {
    const char* directory = get_node_directory();
    const struct sockaddr_un* original = (const struct sockaddr_un*)address;
    const socklen_t name_offset = offsetof(struct sockaddr_un, sun_path) + 1;
    if (!directory || *length <= name_offset) return address;
    if (address->sa_family != AF_UNIX || original->sun_path[0] != '\0') return address;

    *buffer = (struct sockaddr_un){.sun_family = AF_UNIX};
    snprintf(buffer->sun_path + 1, sizeof buffer->sun_path - 1, "%s/%.*s", directory,
             (int)(*length - name_offset), original->sun_path + 1);
    *length = sizeof *buffer;
    return (const struct sockaddr*)buffer;
}

static int open_redirected(int (*real_open)(const char*, int, ...), const char* path, int flags,
                           va_list arguments) {
    char buffer[PATH_MAX];
    const int has_mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE;
    const mode_t mode = has_mode ? va_arg(arguments, mode_t) : 0;
    return real_open(redirect_path(path, buffer), flags, mode);
}

int open(const char* path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    const int fd = open_redirected(REAL(open), path, flags, arguments);
    va_end(arguments);
    return fd;
}

int open64(const char* path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    const int fd = open_redirected(REAL(open64), path, flags, arguments);
    va_end(arguments);
    return fd;
}

int unlink(const char* path) {
    char buffer[PATH_MAX];
    return REAL(unlink)(redirect_path(path, buffer));
}

int rmdir(const char* path) {
    char buffer[PATH_MAX];
    return REAL(rmdir)(redirect_path(path, buffer));
}

int chmod(const char* path, mode_t mode) {
    char buffer[PATH_MAX];
    return REAL(chmod)(redirect_path(path, buffer), mode);
}

int chown(const char* path, uid_t owner, gid_t group) {
    char buffer[PATH_MAX];
    return REAL(chown)(redirect_path(path, buffer), owner, group);
}

char* mkdtemp(char* template) {
    char buffer[PATH_MAX];
    if (redirect_path(template, buffer) == template) return REAL(mkdtemp)(template);
    if (!REAL(mkdtemp)(buffer)) return NULL;
    copy_random_suffix(template, buffer);
    return template;
}

static int mkstemp_redirected(int (*real_mkstemp)(char*), char* template) {
    char buffer[PATH_MAX];
    if (redirect_path(template, buffer) == template) return real_mkstemp(template);
    const int fd = real_mkstemp(buffer);
    if (fd >= 0) copy_random_suffix(template, buffer);
    return fd;
}

int mkstemp(char* template) { return mkstemp_redirected(REAL(mkstemp), template); }

int mkstemp64(char* template) { return mkstemp_redirected(REAL(mkstemp64), template); }

int bind(int fd, __CONST_SOCKADDR_ARG address, socklen_t length) {
    struct sockaddr_un buffer;
    const struct sockaddr* redirected = redirect_address(address.__sockaddr__, &length, &buffer);
    return REAL(bind)(fd, redirected, length);
}

int connect(int fd, __CONST_SOCKADDR_ARG address, socklen_t length) {
    struct sockaddr_un buffer;
    const struct sockaddr* redirected = redirect_address(address.__sockaddr__, &length, &buffer);
    return REAL(connect)(fd, redirected, length);
}

int uname(struct utsname* name) {
    const char* directory = get_node_directory();
    const int result = REAL(uname)(name);
    if (result == 0 && directory)
        snprintf(name->nodename, sizeof name->nodename, "%s", basename(directory));
    return result;
}
