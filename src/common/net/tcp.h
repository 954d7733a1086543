// Socket options and queries for TCP connections.
#pragma once

#include <chrono>
#include <cstdint>

namespace assent::net {

// Enables TCP_NODELAY and keepalive. The kernel then drops the connection if the peer's host is
// unreachable: after 10 to 15 seconds if the connection is idle, or when sent data stays
// unacknowledged for `ack_timeout`.
void tune_tcp(int fd, std::chrono::milliseconds ack_timeout = std::chrono::seconds(5));

// Limits the segment size in both directions, for paths such as tunnels that silently drop large
// packets. Call it before connect().
void use_small_segments(int fd);
// Returns the number of bytes in the socket's send queue that the peer has not acknowledged.
size_t unacknowledged_bytes(int fd);
// Returns the number of segments that the kernel has retransmitted on this connection.
uint32_t count_retransmissions(int fd);

// Returns whether a non-blocking connect() has succeeded.
bool is_connected(int fd);

}  // namespace assent::net
