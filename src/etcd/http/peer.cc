#include "etcd/http/peer.h"

#include <arpa/inet.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <cstring>

#include "common/base/fd.h"

namespace assent::etcd {
namespace {

// An IP address and a port, in network byte order. An IPv4-mapped address is stored as IPv4.
struct SocketEnd {
    uint8_t family = AF_UNSPEC;
    uint16_t port = 0;
    uint32_t address[4] = {};
    bool is_loopback = false;
};

SocketEnd query_socket_end(int socket, int (*query)(int, sockaddr*, socklen_t*)) {
    union {
        sockaddr any;
        sockaddr_in v4;
        sockaddr_in6 v6;
    } name{};
    socklen_t size = sizeof name;
    SocketEnd end;
    if (query(socket, &name.any, &size) != 0) return end;
    if (name.any.sa_family == AF_INET) {
        end.family = AF_INET;
        end.port = name.v4.sin_port;
        end.address[0] = name.v4.sin_addr.s_addr;
    } else if (name.any.sa_family == AF_INET6) {
        const bool is_mapped = IN6_IS_ADDR_V4MAPPED(&name.v6.sin6_addr);
        const size_t skipped = is_mapped ? 12 : 0;
        end.family = is_mapped ? AF_INET : AF_INET6;
        end.port = name.v6.sin6_port;
        std::memcpy(end.address, name.v6.sin6_addr.s6_addr + skipped, 16 - skipped);
        end.is_loopback = IN6_IS_ADDR_LOOPBACK(&name.v6.sin6_addr);
    }
    if (end.family == AF_INET) end.is_loopback = ntohl(end.address[0]) >> 24 == 127;
    return end;
}

// See sock_diag(7). The kernel answers during send(), so this does not wait.
std::optional<uid_t> find_socket_owner(const SocketEnd& client, const SocketEnd& server) {
    struct {
        nlmsghdr header;
        inet_diag_req_v2 body;
    } request{};
    request.header.nlmsg_len = sizeof request;
    request.header.nlmsg_type = SOCK_DIAG_BY_FAMILY;
    request.header.nlmsg_flags = NLM_F_REQUEST;
    request.body.sdiag_family = client.family;
    request.body.sdiag_protocol = IPPROTO_TCP;
    request.body.idiag_states = 1U << TCP_ESTABLISHED;
    inet_diag_sockid& id = request.body.id;
    id.idiag_sport = client.port;
    id.idiag_dport = server.port;
    std::memcpy(id.idiag_src, client.address, sizeof id.idiag_src);
    std::memcpy(id.idiag_dst, server.address, sizeof id.idiag_dst);
    id.idiag_cookie[0] = id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;

    struct {
        nlmsghdr header;
        inet_diag_msg body;
    } reply{};
    const Fd kernel(
        socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
    if (!kernel || ::send(kernel.get(), &request, sizeof request, 0) < 0 ||
        recv(kernel.get(), &reply, sizeof reply, 0) != static_cast<ssize_t>(sizeof reply) ||
        reply.header.nlmsg_type != SOCK_DIAG_BY_FAMILY) {
        return std::nullopt;
    }
    // The kernel also reports sockets that their owner has closed. These have no inode and appear
    // to belong to root, so they must be rejected.
    const uint8_t state = reply.body.idiag_state;
    const bool is_connected =
        state == TCP_ESTABLISHED || state == TCP_FIN_WAIT1 || state == TCP_FIN_WAIT2;
    if (!is_connected || reply.body.idiag_inode == 0) return std::nullopt;
    return reply.body.idiag_uid;
}

}  // namespace

Peer identify_peer(int socket, bool has_tls) {
    Peer peer;
    peer.has_tls = has_tls;
    const SocketEnd client = query_socket_end(socket, getpeername);
    char text[INET6_ADDRSTRLEN];
    if (inet_ntop(client.family, client.address, text, sizeof text)) peer.address = text;
    if (!has_tls && client.is_loopback) {
        peer.uid = find_socket_owner(client, query_socket_end(socket, getsockname));
    }
    return peer;
}

}  // namespace assent::etcd
