// A listening socket on the loop.
#pragma once

#include <sys/stat.h>

#include <functional>
#include <optional>
#include <string>

#include "base/fd.h"
#include "base/loop.h"
#include "net/address.h"

namespace assent::net {

// Loop's thread only.
class Listener {
  public:
    // A connected non-blocking socket; `from` is of no meaning on a unix socket.
    using AcceptFn = std::function<void(Fd socket, const Address& from)>;

    // Both throw Failure when they cannot listen there.
    Listener(Loop& loop, const Address& at, AcceptFn on_accept);
    // A unix socket: for its owner and `group` (if there is such a group), 0660. A file left behind by a daemon that died is
    // replaced; one where somebody still listens, or that is no socket, is not. If it is removed, it is made again.
    Listener(Loop& loop, const std::string& path, const std::string& group, AcceptFn on_accept);
    // Removes the unix socket if it is still this one.
    ~Listener();
    Listener(const Listener&) = delete;
    Listener& operator=(const Listener&) = delete;

    // Of a unix socket: others than its owner and group too, or not.
    void let_everybody_in(bool everybody);
    // Takes no more connections, or goes on: the kernel keeps some of them, and the others try again.
    void pause(bool paused);
    // The one the kernel chose, if it was given as 0.
    uint16_t port() const;

  private:
    void watch();
    void ready();
    void back_off();
    Fd make_socket();
    bool is_there() const;
    void look();

    Loop& loop_;
    Fd fd_;
    AcceptFn on_accept_;
    Loop::TimerId pause_ = 0;
    bool paused_ = false;
    bool told_ = false;  // that connections wait
    // Of a unix socket:
    std::string path_;
    std::optional<gid_t> group_;
    mode_t mode_ = 0660;
    struct stat made_ {};
    Loop::TimerId look_ = 0;
    bool missing_ = false;  // and could not be made again
};

}  // namespace assent::net
