#include "etcd/api/access_control.h"

#include <algorithm>

#include "common/base/base64.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "etcd/api/passwords.h"

namespace assent::etcd {
namespace {

Status make_denial(const std::string& reason) {
    return {Code::permission_denied,
            fmt::format("assent-etcd: {}: see PERMISSIONS in assent-etcd(8)", reason)};
}

// Returns the user to whom a token belongs, or null.
const pb::AuthUser* find_token_owner(const AuthTable& auth, std::string_view token) {
    const std::optional<std::string> name = decode_base64(token.substr(0, token.find('.')));
    const pb::AuthUser* user = name ? auth.find_user(*name) : nullptr;
    if (!user || user->password_hash().empty()) return nullptr;
    return are_equal_secrets(make_token(*user), token) ? user : nullptr;
}

}  // namespace

std::string make_token(const pb::AuthUser& user) {
    return encode_base64(user.name()) + "." + encode_base64(hash_secret(user.token_key(), 24));
}

bool AccessControl::is_in_trusted_network(const Peer& peer) const {
    return std::ranges::any_of(policy_.trusted_networks, [&peer](const Network& network) {
        return network.contains(peer.address);
    });
}

bool AccessControl::is_trusted(const Peer& peer) const {
    if (is_locked_out(peer)) return false;
    const std::set<std::string>& names = policy_.certificate_names;
    return (peer.uid && policy_.local_uids.contains(*peer.uid)) ||
           (peer.certificate_name &&
            (names.contains(*peer.certificate_name) || names.contains("*"))) ||
           is_in_trusted_network(peer);
}

Status AccessControl::check_connection(const Peer& peer) const {
    if (is_locked_out(peer))
        return {Code::unavailable,
                "assent-etcd: this node cannot apply the cluster's newer permissions: use another "
                "node"};
    if (peer.has_tls || peer.is_loopback() || is_in_trusted_network(peer)) return {};
    return make_denial("the client needs TLS, because its address is not in trusted_networks");
}

Status AccessControl::identify(const Peer& peer, std::string_view token, pb::Caller& caller) const {
    if (!auth().is_enabled() && is_trusted(peer)) return {};
    if (Status status = check_connection(peer); !status.is_ok()) return status;
    if (!auth().is_enabled()) {
        if (peer.certificate_name)
            return make_denial(
                "permission denied, because the certificate is not in tls_client_names");
        return make_denial(peer.uid
                               ? fmt::format("unix user {} is not among local_users", *peer.uid)
                               : "the client has no credentials");
    }
    if (!token.empty()) {
        const pb::AuthUser* user = find_token_owner(auth(), token);
        if (!user) return kInvalidToken;
        caller.set_user(user->name());
        caller.set_password_revision(user->password_revision());
    } else if (peer.certificate_name) {
        // A name that is not a user may not be valid text, which a pb::Caller requires.
        if (auth().find_user(*peer.certificate_name)) {
            caller.set_user(*peer.certificate_name);
        } else if (!peer.certificate_name->empty()) {
            return kPermissionDenied;
        }
    }
    return auth().check_user(caller);
}

bool AccessControl::may_have_credentials(const Call& call) const {
    const Peer& peer = call.peer();
    return is_trusted(peer) ||
           (check_connection(peer).is_ok() && (peer.certificate_name || !call.token().empty()));
}

Status AccessControl::check_range(const Call& call, KeyRange range, Access access) const {
    pb::Caller caller;
    const Status status = identify(call.peer(), call.token(), caller);
    return status.is_ok() ? auth().check_range(caller, range, access) : status;
}

Status AccessControl::check_root(const Call& call) const {
    pb::Caller caller;
    const Status status = identify(call.peer(), call.token(), caller);
    return status.is_ok() ? auth().check_root(caller) : status;
}

bool AccessControl::admit(Call& call, const Status& status) {
    if (status.is_ok()) return true;
    note_refusal(call.peer(), status);
    call.finish(status);
    return false;
}

void AccessControl::note_refusal(const Peer& peer, const Status& status) {
    ++refusal_count_;
    if (!refusal_logs_[status.code].allows(raw_now_us())) return;
    std::string client = peer.address;
    if (peer.uid) client += fmt::format(" (uid {})", *peer.uid);
    if (peer.certificate_name)
        client += fmt::format(" (certificate name '{}')", *peer.certificate_name);
    ASSENT_WARNING("refused a request from {}: {}", client, status.message);
}

}  // namespace assent::etcd
