// How a TCP connection between two hosts is set up, on either side.
#pragma once

#include <chrono>

namespace assent::net {

// TCP_NODELAY, keep-alive, and an end to connections whose peer's host is gone: after 10 to 15 seconds when idle, or when
// nothing that was sent is acknowledged for `unacknowledged`.
void tune_tcp(int fd, std::chrono::milliseconds unacknowledged = std::chrono::seconds(5));

// For a path that loses large packets without a word, as behind many tunnels: both directions keep to small ones. Before connect().
void use_small_segments(int fd);
// Bytes that the other side's kernel has not acknowledged.
size_t unacknowledged(int fd);

// Returns whether a non-blocking connect() has succeeded.
bool is_connected(int fd);

}  // namespace assent::net
