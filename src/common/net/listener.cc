// Creates listening sockets and accepts connections from them.
#include "common/net/listener.h"

#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "common/base/clock.h"
#include "common/base/failure.h"
#include "common/base/listening_socket.h"
#include "common/base/log.h"
#include "common/base/spare_fds.h"
#include "common/base/ticks.h"
#include "common/base/users.h"

namespace assent::net {

namespace {

// This limit must be high, because the backlog would stay full if clients could open connections
// faster than they are accepted.
constexpr int kAcceptsPerPass = 1024;
constexpr int64_t kMaxAcceptPassUs = 2'000;
constexpr int64_t kAcceptBackoffUs = 100'000;
constexpr int64_t kSocketCheckIntervalUs = 1'000'000;

std::string errno_text() { return std::strerror(errno); }

sockaddr_un unix_address(const std::string& path) {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    if (path.empty() || path.size() >= sizeof address.sun_path)
        throw Failure(fmt::format(
            "the socket path '{}' is empty or longer than {} bytes; choose another --run-dir", path,
            sizeof address.sun_path - 1));
    std::memcpy(address.sun_path, path.data(), path.size());
    return address;
}

// Removes a stale socket file. Throws Failure if `path` is in use or is not a socket.
void remove_stale_socket(const std::string& path, const sockaddr_un& address) {
    struct stat status {};
    if (::lstat(path.c_str(), &status) != 0) return;
    if (!S_ISSOCK(status.st_mode))
        throw Failure(
            fmt::format("cannot listen on {}: the file exists and is not a socket; remove it",
                        path));
    const Fd probe(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    if (!probe) throw Failure(fmt::format("cannot create a socket: {}", errno_text()));
    const int rc =
        ::connect(probe.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address);
    // EAGAIN means that a process is listening but its backlog is full.
    if (rc == 0 || errno == EAGAIN)
        throw Failure(
            fmt::format("another daemon is listening on {}; stop it, or start this daemon with a "
                        "different --run-dir",
                        path));
    if (errno != ECONNREFUSED && errno != ENOENT)
        throw Failure(fmt::format("cannot determine whether a daemon is listening on {}: {}", path,
                                  errno_text()));
    ::unlink(path.c_str());
}

std::optional<gid_t> find_group(const std::string& path, const std::string& name) {
    const std::optional<gid_t> gid = find_local_id("@" + name);
    if (!gid)
        ASSENT_NOTICE(
            "/etc/group lacks the group {}, so {} belongs to the daemon's own group; run 'groupadd "
            "--system {}' and restart the daemon",
            name, path, name);
    return gid;
}

void change_socket_group(const std::string& path, gid_t gid) {
    struct stat status {};
    if (::lstat(path.c_str(), &status) == 0 && status.st_gid == gid) return;
    if (::chown(path.c_str(), uid_t(-1), gid) != 0)
        ASSENT_WARNING(
            "cannot change the group of {} to GID {}: {}; members of that group cannot connect",
            path, unsigned(gid), std::strerror(errno));
}

}  // namespace

Listener::Listener(Loop& loop, const Address& local_address, AcceptFn on_accept)
    : loop_(loop), on_accept_(std::move(on_accept)) {
    Address address = local_address;
    fd_ = listen_on(address.data(), address.size(), /*is_dual_stack=*/address.is_any());
    // Fall back to IPv4 if the kernel does not support IPv6.
    if (!fd_ && errno == EAFNOSUPPORT && local_address.is_any()) {
        address = *Address::parse("0.0.0.0", local_address.port());
        fd_ = listen_on(address.data(), address.size(), /*is_dual_stack=*/false);
    }
    if (!fd_) throw Failure(fmt::format("cannot listen on {}: {}", address.text(), errno_text()));
    register_with_loop();
}

Listener::Listener(Loop& loop, const std::string& path, const std::string& group,
                   AcceptFn on_accept)
    : loop_(loop), on_accept_(std::move(on_accept)), path_(path), group_(find_group(path, group)) {
    fd_ = create_unix_socket();
    register_with_loop();
    check_socket_file();
}

Fd Listener::create_unix_socket() {
    Fd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
    if (!fd) throw Failure(fmt::format("cannot create a socket: {}", errno_text()));
    const sockaddr_un address = unix_address(path_);
    remove_stale_socket(path_, address);
    // bind() creates the file with this mode, so no other user can connect before the group is set.
    ::fchmod(fd.get(), 0600);
    if (::bind(fd.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0)
        throw Failure(fmt::format("cannot listen on {}: {}", path_, errno_text()));
    if (group_) change_socket_group(path_, *group_);
    if (::chmod(path_.c_str(), mode_) != 0 || ::lstat(path_.c_str(), &file_status_) != 0 ||
        ::listen(fd.get(), SOMAXCONN) != 0) {
        const std::string reason = errno_text();
        ::unlink(path_.c_str());
        throw Failure(fmt::format("cannot listen on {}: {}", path_, reason));
    }
    return fd;
}

Listener::~Listener() {
    loop_.cancel(backoff_timer_);
    loop_.cancel(check_timer_);
    loop_.del_fd(fd_.get());
    if (!path_.empty() && is_socket_file_intact()) ::unlink(path_.c_str());
}

bool Listener::is_socket_file_intact() const {
    struct stat status {};
    return ::lstat(path_.c_str(), &status) == 0 && status.st_ino == file_status_.st_ino &&
           status.st_dev == file_status_.st_dev;
}

// Recreates the socket file if it was removed. Otherwise, local clients would be unable to connect
// until the daemon restarts.
void Listener::check_socket_file() {
    check_timer_ = loop_.timer_once(until_next_tick_us(kSocketCheckIntervalUs),
                                    [this] { check_socket_file(); });
    if (is_socket_file_intact()) return;
    try {
        Fd new_socket = create_unix_socket();
        loop_.cancel(std::exchange(backoff_timer_, 0));
        loop_.del_fd(fd_.get());
        fd_ = std::move(new_socket);
        register_with_loop();
        if (paused_) loop_.mod_fd(fd_.get(), 0);
        is_file_missing_ = false;
        ASSENT_WARNING("the socket {} was removed and has been recreated", path_);
    } catch (const Failure& failure) {
        if (std::exchange(is_file_missing_, true)) return;
        ASSENT_ERROR(
            "the socket {} was removed and cannot be recreated, so local clients cannot connect: "
            "{}",
            path_, failure.what());
    }
}

void Listener::set_world_accessible(bool is_world_accessible) {
    mode_ = is_world_accessible ? 0666 : 0660;
    if (::chmod(path_.c_str(), mode_) != 0)
        ASSENT_WARNING("cannot change the permissions of {}: {}", path_, std::strerror(errno));
}

uint16_t Listener::port() const {
    const Address local_address = Address::local_of(fd_.get());
    return local_address.family() == AF_UNIX ? 0 : local_address.port();
}

void Listener::register_with_loop() {
    loop_.add_fd(fd_.get(), Priority::low, EPOLLIN, [this](uint32_t) { accept_connections(); });
}

void Listener::pause(bool paused) {
    if (std::exchange(paused_, paused) != paused && !backoff_timer_)
        loop_.mod_fd(fd_.get(), paused ? 0u : uint32_t(EPOLLIN));
}

void Listener::accept_connections() {
    const int64_t end_us = raw_now_us() + kMaxAcceptPassUs;
    for (int i = 0; i < kAcceptsPerPass && !paused_ && (i % 16 || raw_now_us() < end_us); ++i) {
        if (!SpareFds::instance().try_replenish()) return back_off();
        sockaddr_storage from{};
        socklen_t size = sizeof from;
        Fd socket(::accept4(fd_.get(), reinterpret_cast<sockaddr*>(&from), &size,
                            SOCK_NONBLOCK | SOCK_CLOEXEC));
        if (socket) {
            is_failure_logged_ = false;
            on_accept_(std::move(socket), Address(from));
            continue;
        }
        if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM)
            return back_off();
        if (errno == EAGAIN || errno == EWOULDBLOCK) return;
        // Any other error affects only that one connection, so keep accepting.
    }
}

// Stops accepting briefly when descriptors or memory run out. The socket stays readable, so the
// loop would otherwise spin.
void Listener::back_off() {
    if (!std::exchange(is_failure_logged_, true))
        ASSENT_WARNING("cannot accept a connection: {}; new connections will be delayed",
                       std::strerror(errno));
    loop_.mod_fd(fd_.get(), 0);
    backoff_timer_ = loop_.timer_once(kAcceptBackoffUs, [this] {
        backoff_timer_ = 0;
        loop_.mod_fd(fd_.get(), paused_ ? 0u : uint32_t(EPOLLIN));
    });
}

}  // namespace assent::net
