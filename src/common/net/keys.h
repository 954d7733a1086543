// The secrets with which nodes authenticate each other. Each daemon generates a secret at startup
// and announces it only through corosync, so only processes that corosync trusts can learn it. Peer
// connections use the secrets in their handshake (handshake.h). This module performs no I/O.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/types/ids.h"

namespace assent::net {

constexpr size_t kSecretBytes = 32;
constexpr size_t kProofBytes = 32;  // HMAC-SHA256

// Identifies one run of a daemon. The incarnation is a random number.
struct KeyId {
    NodeId node;
    Incarnation incarnation;
    bool operator==(const KeyId&) const = default;
};

class Keyring {
  public:
    // Generates the secret for this incarnation. Throws Failure if random numbers or memory are
    // unavailable.
    explicit Keyring(NodeId self);
    ~Keyring();
    Keyring(const Keyring&) = delete;
    Keyring& operator=(const Keyring&) = delete;

    KeyId self() const;
    // Returns the message that announces this incarnation's secret. Send it only through corosync.
    std::string announcement() const;

    enum class AddResult : uint8_t { malformed, known, added };
    // Stores the secret that another node announced. It replaces any earlier secret of that node.
    AddResult add_announcement(NodeId from, std::string_view announcement);

    bool knows(NodeId node) const { return find(node) != nullptr; }
    bool knows(const KeyId& id) const;

    // Returns the HMAC-SHA256 of `text`. The HMAC key is the concatenation of the secrets of
    // `first_id` and `second_id`. Returns an empty string if one of them is unknown.
    std::string sign(const KeyId& first_id, const KeyId& second_id, std::string_view text) const;

  private:
    struct Slot;
    Slot* find(NodeId node) const;
    Slot* find(const KeyId& id) const;

    // The table of secrets. Slot 0 belongs to this node.
    Slot* slots_;
    // The number of slots in use.
    size_t used_slots_ = 1;
    size_t oldest_slot_ = 1;
};

// Compares two proofs in constant time.
bool are_proofs_equal(std::string_view left, std::string_view right);

// Returns a random nonce, which need not be kept secret.
std::string generate_nonce();

}  // namespace assent::net
