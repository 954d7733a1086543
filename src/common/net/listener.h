// A TCP or Unix listening socket that accepts connections on an event loop.
#pragma once

#include <sys/stat.h>

#include <functional>
#include <optional>
#include <string>

#include "common/base/fd.h"
#include "common/base/loop.h"
#include "common/net/address.h"

namespace assent::net {

// Not thread-safe; use it only on the loop's thread.
class Listener {
  public:
    // Receives a connected non-blocking socket. `from` is meaningless for a Unix socket.
    using AcceptFn = std::function<void(Fd socket, const Address& from)>;

    // Listens on a TCP address. Throws Failure on error.
    Listener(Loop& loop, const Address& local_address, AcceptFn on_accept);
    // Listens on a Unix socket with mode 0660. The socket is owned by `group` if that group exists.
    // Replaces a stale socket file, and recreates the file if it is removed later. Throws Failure
    // on error, including when another process is listening on `path` or the file is not a socket.
    Listener(Loop& loop, const std::string& path, const std::string& group, AcceptFn on_accept);
    // Removes the file of the Unix socket, unless another file has replaced it.
    ~Listener();
    Listener(const Listener&) = delete;
    Listener& operator=(const Listener&) = delete;

    // Opens the Unix socket to all local users, or restricts it to its owner and group.
    void set_world_accessible(bool is_world_accessible);
    // Stops or resumes accepting. While the listener is paused, connections wait in the kernel's
    // backlog.
    void pause(bool paused);
    // Returns the TCP port. If the address had port 0, this is the port that the kernel chose.
    uint16_t port() const;

  private:
    void register_with_loop();
    void accept_connections();
    void back_off();
    Fd create_unix_socket();
    bool is_socket_file_intact() const;
    void check_socket_file();

    Loop& loop_;
    Fd fd_;
    AcceptFn on_accept_;
    Loop::TimerId backoff_timer_ = 0;
    bool paused_ = false;
    // Whether the current failure to accept connections has been logged.
    bool is_failure_logged_ = false;
    // The remaining fields apply only to a Unix socket.
    std::string path_;
    std::optional<gid_t> group_;
    mode_t mode_ = 0660;
    struct stat file_status_ {};
    Loop::TimerId check_timer_ = 0;
    // Whether the socket file is missing and could not be recreated.
    bool is_file_missing_ = false;
};

}  // namespace assent::net
