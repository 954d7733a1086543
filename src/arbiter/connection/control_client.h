// The client of the Unix sockets of assent-arbiterd.
#pragma once

#include <chrono>
#include <string>

#include "proto/arbiterd.pb.h"

namespace assent::arbiter {

// Sends one request and returns the reply. Blocks for up to `timeout` while connecting, and again
// for each part of the reply. Throws Failure with a code from sysexits.h on error. Thread-safe.
pb::ArbiterControlReply send_control_request(
    const std::string& socket, const pb::ArbiterControl& request,
    std::chrono::seconds timeout = std::chrono::seconds(20));

}  // namespace assent::arbiter
