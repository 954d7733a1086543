// A move-only owner of a file descriptor. The destructor closes the descriptor.
#pragma once

#include <unistd.h>

#include <utility>

namespace assent {

class Fd {
  public:
    Fd() = default;
    explicit Fd(int fd) : fd_(fd) {}
    Fd(Fd&& other) noexcept : fd_(other.release()) {}
    Fd& operator=(Fd&& other) noexcept {
        reset(other.release());
        return *this;
    }
    ~Fd() { reset(); }

    int get() const { return fd_; }
    explicit operator bool() const { return fd_ >= 0; }
    // Returns the descriptor and transfers its ownership to the caller.
    int release() { return std::exchange(fd_, -1); }
    // Closes the descriptor, and takes ownership of `fd` instead.
    void reset(int fd = -1) {
        if (fd_ >= 0) ::close(fd_);
        fd_ = fd;
    }

  private:
    int fd_ = -1;
};

}  // namespace assent
