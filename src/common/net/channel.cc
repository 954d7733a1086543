// The unencrypted Channel implementation.
#include "common/net/channel.h"

#include <sys/socket.h>

#include <algorithm>
#include <cstring>
#include <utility>

namespace assent::net {

ssize_t PlainSocket::receive(char* buffer, size_t size) {
    if (are_descriptors_expected_) return receive_with_descriptors(buffer, size);
    return ::recv(fd_, buffer, size, MSG_DONTWAIT);
}

ssize_t PlainSocket::receive_with_descriptors(char* buffer, size_t size) {
    iovec data{buffer, size};
    alignas(cmsghdr) char control[CMSG_SPACE(kMaxDescriptors * sizeof(int))] = {};
    msghdr message{};
    message.msg_iov = &data;
    message.msg_iovlen = 1;
    message.msg_control = control;
    // The kernel closes the descriptors for which there is no room.
    message.msg_controllen = CMSG_LEN(kMaxDescriptors * sizeof(int));
    const ssize_t result = ::recvmsg(fd_, &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    const cmsghdr* header = result > 0 ? CMSG_FIRSTHDR(&message) : nullptr;
    if (!header || header->cmsg_level != SOL_SOCKET || header->cmsg_type != SCM_RIGHTS)
        return result;
    received_descriptors_.clear();
    for (size_t offset = 0; CMSG_LEN(offset) < header->cmsg_len; offset += sizeof(int)) {
        int descriptor = -1;
        std::memcpy(&descriptor, CMSG_DATA(header) + offset, sizeof descriptor);
        received_descriptors_.emplace_back(descriptor);
    }
    return result;
}

std::vector<Fd> PlainSocket::take_descriptors() {
    are_descriptors_expected_ = false;
    return std::exchange(received_descriptors_, {});
}

ssize_t PlainSocket::send(const iovec* buffers, size_t count) {
    msghdr message{};
    message.msg_iov = const_cast<iovec*>(buffers);
    message.msg_iovlen = count;
    alignas(cmsghdr) char control[CMSG_SPACE(kMaxDescriptors * sizeof(int))] = {};
    if (const size_t descriptors = std::min(outgoing_descriptors_.size(), kMaxDescriptors)) {
        message.msg_control = control;
        message.msg_controllen = CMSG_SPACE(descriptors * sizeof(int));
        cmsghdr* header = CMSG_FIRSTHDR(&message);
        header->cmsg_level = SOL_SOCKET;
        header->cmsg_type = SCM_RIGHTS;
        header->cmsg_len = CMSG_LEN(descriptors * sizeof(int));
        for (size_t i = 0; i < descriptors; ++i) {
            const int descriptor = outgoing_descriptors_[i].get();
            std::memcpy(CMSG_DATA(header) + i * sizeof descriptor, &descriptor, sizeof descriptor);
        }
    }
    const ssize_t result = ::sendmsg(fd_, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (result > 0) outgoing_descriptors_.clear();
    return result;
}

}  // namespace assent::net
