// Tests the key ring and the handshake with which peers prove that they know each other's secrets.
#include <gtest/gtest.h>

#include "daemon/network/handshake.h"

namespace assent::net {
namespace {

constexpr NodeId kOne(1), kTwo(2), kThree(3);

void exchange_keys(Keyring& one, Keyring& other) {
    EXPECT_EQ(one.add_announcement(other.self().node, other.announcement()),
              Keyring::AddResult::added);
    EXPECT_EQ(other.add_announcement(one.self().node, one.announcement()),
              Keyring::AddResult::added);
}

TEST(Keyring, KeepsNewestSecretOfEachNode) {
    Keyring one(kOne), two(kTwo), two_restarted(kTwo);
    EXPECT_FALSE(one.knows(kTwo));
    EXPECT_EQ(one.sign(one.self(), two.self(), "x"), "");
    EXPECT_EQ(one.add_announcement(kTwo, two.announcement()), Keyring::AddResult::added);
    EXPECT_EQ(one.add_announcement(kTwo, two.announcement()), Keyring::AddResult::known);
    EXPECT_EQ(one.add_announcement(kTwo, two_restarted.announcement()), Keyring::AddResult::added);
    EXPECT_TRUE(one.knows(two_restarted.self()));
    EXPECT_FALSE(one.knows(two.self()));
    EXPECT_TRUE(one.knows(kTwo));
    // Truncate only at the end, because without its first byte the announcement would start with
    // random bytes that might parse.
    const std::string announcement = two.announcement();
    for (const std::string& bytes :
         {std::string(), std::string("x"), announcement + '\0',
          announcement.substr(0, announcement.size() - 1), announcement.substr(0, 20)})
        EXPECT_EQ(one.add_announcement(kTwo, bytes), Keyring::AddResult::malformed);
    Keyring impostor(kOne);
    EXPECT_EQ(one.add_announcement(kOne, impostor.announcement()), Keyring::AddResult::known)
        << "an announcement must not replace the node's own secret";
    EXPECT_FALSE(one.knows(impostor.self()));
}

TEST(Keyring, BothNodesComputeSameSignature) {
    Keyring one(kOne), two(kTwo), three(kThree);
    exchange_keys(one, two);
    const std::string proof = one.sign(one.self(), two.self(), "text");
    EXPECT_EQ(proof.size(), kProofBytes);
    EXPECT_TRUE(are_proofs_equal(proof, two.sign(one.self(), two.self(), "text")));
    EXPECT_FALSE(are_proofs_equal(proof, two.sign(two.self(), one.self(), "text")));
    EXPECT_FALSE(are_proofs_equal(proof, two.sign(one.self(), two.self(), "test")));
    three.add_announcement(kOne, one.announcement());
    EXPECT_EQ(three.sign(one.self(), two.self(), "text"), "") << "signing requires both secrets";
    EXPECT_FALSE(are_proofs_equal("", ""));
}

TEST(Keyring, EvictsOldestSecretWhenFull) {
    Keyring one(kOne);
    const Keyring other(kTwo);
    for (uint32_t node = 2; node < 2000; ++node)
        ASSERT_EQ(one.add_announcement(NodeId(node), other.announcement()),
                  Keyring::AddResult::added);
    EXPECT_TRUE(one.knows(NodeId(1999)));
    EXPECT_FALSE(one.knows(NodeId(1400))) << "the oldest secrets were evicted";
    EXPECT_TRUE(one.knows(one.self()));
}

// The two ends of a connection from 10.0.0.1:1000 to 10.0.0.2:5407.
struct ConnectionEnds {
    Keyring one{kOne}, two{kTwo};
    Address from = *Address::parse("10.0.0.1", 1000), to = *Address::parse("10.0.0.2", 5407);

    ConnectionEnds() { exchange_keys(one, two); }
    void exchange_hellos(Handshake& initiator, Handshake& acceptor) const {
        initiator.set_addresses(from, to);
        acceptor.set_addresses(to, from);
        EXPECT_TRUE(acceptor.receive_hello(initiator.hello()));
        EXPECT_TRUE(initiator.receive_hello(acceptor.hello()));
    }
};

TEST(Handshake, AuthenticatesBothSides) {
    const ConnectionEnds ends;
    Handshake initiator(ends.one, kTwo), acceptor(ends.two);
    EXPECT_FALSE(acceptor.knows_peer());
    EXPECT_EQ(initiator.proof({}), "") << "no proof is possible before the HELLO";
    ends.exchange_hellos(initiator, acceptor);
    EXPECT_EQ(acceptor.peer(), ends.one.self());
    EXPECT_TRUE(acceptor.knows_peer());
    pb::ConnectionTerms terms;
    terms.set_protocol_max(7);
    ASSERT_TRUE(acceptor.verify_proof(initiator.proof(terms)));
    EXPECT_EQ(acceptor.verify_proof(initiator.proof(terms))->protocol_max(), 7u);
    EXPECT_TRUE(initiator.verify_proof(acceptor.proof({})));
    EXPECT_FALSE(acceptor.receive_hello(initiator.hello())) << "a second HELLO is rejected";
}

TEST(Handshake, RejectsAlteredReflectedReplayedOrRelayedProof) {
    const ConnectionEnds ends;
    Handshake initiator(ends.one, kTwo), acceptor(ends.two);
    ends.exchange_hellos(initiator, acceptor);
    const std::string proof = initiator.proof({});
    ASSERT_TRUE(acceptor.verify_proof(proof));
    for (size_t i = 0; i < proof.size(); ++i) {
        std::string altered = proof;
        altered[i] ^= 1;
        EXPECT_FALSE(acceptor.verify_proof(altered)) << i;
    }
    EXPECT_FALSE(acceptor.verify_proof(proof + '\0'));
    EXPECT_FALSE(acceptor.verify_proof(proof.substr(1)));
    EXPECT_FALSE(acceptor.verify_proof(""));
    EXPECT_FALSE(initiator.verify_proof(proof)) << "a proof reflected to its sender is rejected";

    // Replay the same HELLO and proof on a new connection.
    Handshake later(ends.two);
    later.set_addresses(ends.to, ends.from);
    ASSERT_TRUE(later.receive_hello(initiator.hello()));
    EXPECT_FALSE(later.verify_proof(proof));

    for (const Address& port : {ends.from.with_port(1001),
                                *Address::parse("10.0.0.3", 1000)}) {  // as seen through a relay
        Handshake end(ends.two), far(ends.one, kTwo);
        ends.exchange_hellos(far, end);
        ASSERT_TRUE(end.verify_proof(far.proof({})));
        end.set_addresses(ends.to, port);
        EXPECT_FALSE(end.verify_proof(far.proof({})));
    }
}

TEST(Handshake, RequiresSecretsOfBothNodes) {
    const ConnectionEnds ends;
    // An impostor that claims to be node 1 but has neither secret.
    Keyring impostor(kOne);
    impostor.add_announcement(kTwo, Keyring(kTwo).announcement());
    Handshake initiator(impostor, kTwo), acceptor(ends.two);
    ends.exchange_hellos(initiator, acceptor);
    EXPECT_FALSE(acceptor.knows_peer());
    EXPECT_EQ(initiator.proof({}), "");
    EXPECT_EQ(acceptor.proof({}), "");

    // A forged HELLO with the incarnation of the real node 1.
    pb::ConnectionHello hello;
    hello.set_node(1);
    hello.set_incarnation(ends.one.self().incarnation.value);
    hello.set_nonce(generate_nonce());
    Handshake victim(ends.two);
    ASSERT_TRUE(victim.receive_hello(hello.SerializeAsString()));
    EXPECT_TRUE(victim.knows_peer());
    EXPECT_FALSE(victim.verify_proof(std::string(kProofBytes, '\0')));

    // Node 3 belongs to the cluster but responds in place of node 2.
    Keyring three(kThree);
    three.add_announcement(kOne, ends.one.announcement());
    Handshake to_two(ends.one, kTwo), at_three(three);
    ends.exchange_hellos(to_two, at_three);
    EXPECT_EQ(to_two.proof({}), "");
}

TEST(Handshake, RejectsMalformedHello) {
    const ConnectionEnds ends;
    Handshake acceptor(ends.two);
    EXPECT_FALSE(acceptor.receive_hello(""));
    EXPECT_FALSE(acceptor.receive_hello("\xff\xff"));
    pb::ConnectionHello hello;
    hello.set_nonce("short");
    EXPECT_FALSE(acceptor.receive_hello(hello.SerializeAsString()));
    EXPECT_FALSE(acceptor.has_peer_hello());
}

}  // namespace
}  // namespace assent::net
