// Stores the nodes' secrets in memory that is excluded from core dumps, and computes proofs.
#include "common/net/keys.h"

#include <fmt/format.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <sys/mman.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "common/base/failure.h"
#include "proto/peer.pb.h"

namespace assent::net {

namespace {

// The capacity of the keyring. corosync supports at most 384 nodes.
constexpr size_t kMaxNodes = 512;

void random_bytes(gnutls_rnd_level_t level, void* buffer, size_t size) {
    if (const int error = gnutls_rnd(level, buffer, size); error < 0)
        throw Failure(fmt::format("cannot generate random numbers for peer connections: {}",
                                  gnutls_strerror(error)));
}

}  // namespace

struct Keyring::Slot {
    KeyId id;
    uint8_t secret[kSecretBytes];
};

Keyring::Keyring(NodeId self) {
    constexpr size_t size = kMaxNodes * sizeof(Slot);
    void* pages = ::mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (pages == MAP_FAILED)
        throw Failure(fmt::format("cannot allocate memory for the keys of peer connections: {}",
                                  std::strerror(errno)));
    // Keep the secrets out of core dumps.
    ::madvise(pages, size, MADV_DONTDUMP);
    slots_ = static_cast<Slot*>(pages);
    slots_->id.node = self;
    random_bytes(GNUTLS_RND_KEY, &slots_->id.incarnation.value,
                 sizeof slots_->id.incarnation.value);
    random_bytes(GNUTLS_RND_KEY, slots_->secret, kSecretBytes);
}

Keyring::~Keyring() {
    gnutls_memset(slots_, 0, kMaxNodes * sizeof(Slot));
    ::munmap(slots_, kMaxNodes * sizeof(Slot));
}

KeyId Keyring::self() const { return slots_->id; }

Keyring::Slot* Keyring::find(NodeId node) const {
    Slot* found = std::find_if(slots_, slots_ + used_slots_,
                               [&](const Slot& s) { return s.id.node == node; });
    return found == slots_ + used_slots_ ? nullptr : found;
}

Keyring::Slot* Keyring::find(const KeyId& id) const {
    Slot* slot = find(id.node);
    return slot && slot->id == id ? slot : nullptr;
}

bool Keyring::knows(const KeyId& id) const { return find(id) != nullptr; }

std::string Keyring::announcement() const {
    pb::ConnectionKey key;
    key.set_incarnation(slots_->id.incarnation.value);
    key.set_secret(slots_->secret, kSecretBytes);
    return key.SerializeAsString();
}

Keyring::AddResult Keyring::add_announcement(NodeId from, std::string_view announcement) {
    pb::ConnectionKey key;
    if (!key.ParseFromArray(announcement.data(), int(announcement.size())) ||
        key.secret().size() != kSecretBytes)
        return AddResult::malformed;
    const KeyId id{from, Incarnation(key.incarnation())};
    if (from == slots_->id.node || knows(id)) return AddResult::known;
    Slot* slot = find(from);
    if (!slot && used_slots_ < kMaxNodes) slot = slots_ + used_slots_++;
    // A full table holds more node IDs than a cluster can have at one time, so reuse the oldest
    // slot.
    if (!slot) {
        slot = slots_ + oldest_slot_;
        oldest_slot_ = oldest_slot_ + 1 < kMaxNodes ? oldest_slot_ + 1 : 1;
    }
    slot->id = id;
    std::memcpy(slot->secret, key.secret().data(), kSecretBytes);
    gnutls_memset(key.mutable_secret()->data(), 0, kSecretBytes);
    return AddResult::added;
}

std::string Keyring::sign(const KeyId& first_id, const KeyId& second_id,
                          std::string_view text) const {
    const Slot* first = find(first_id);
    const Slot* second = find(second_id);
    if (!first || !second) return {};
    std::string hmac_key(first->secret, first->secret + kSecretBytes);
    hmac_key.append(second->secret, second->secret + kSecretBytes);
    std::string proof(kProofBytes, '\0');
    const int error = gnutls_hmac_fast(GNUTLS_MAC_SHA256, hmac_key.data(), hmac_key.size(),
                                       text.data(), text.size(), proof.data());
    gnutls_memset(hmac_key.data(), 0, hmac_key.size());
    return error == 0 ? proof : std::string();
}

bool are_proofs_equal(std::string_view left, std::string_view right) {
    return left.size() == kProofBytes && right.size() == kProofBytes &&
           gnutls_memcmp(left.data(), right.data(), kProofBytes) == 0;
}

std::string generate_nonce() {
    std::string nonce(kSecretBytes, '\0');
    random_bytes(GNUTLS_RND_NONCE, nonce.data(), nonce.size());
    return nonce;
}

}  // namespace assent::net
