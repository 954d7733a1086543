// Tests the TLS channel on a socket pair, without an event loop.
#include <gnutls/gnutls.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <random>

#include "common/base/fd.h"
#include "common/net/frames.h"
#include "common/net/tls.h"

namespace assent::net {
namespace {

struct SocketPair {
    Fd left, right;
    SocketPair() {
        int fds[2];
        EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
        left = Fd(fds[0]);
        right = Fd(fds[1]);
    }
};

Tls::SecretLookupFn fixed_secret(const std::string& secret) {
    return [secret](const std::string&) { return std::optional(secret); };
}

TEST(Tls, CarriesFramesOfAllSizesThroughSmallBuffers) {
    const SocketPair pair;
    Tls client(pair.left.get(), TlsKey{"web", std::string(32, 'k')});
    Tls server(pair.right.get(), fixed_secret(std::string(32, 'k')));
    OutQueue queue(64u << 20);
    FrameReader reader(64u << 20);
    std::mt19937 random(7);
    std::vector<std::string> sent;
    for (int i = 0; i < 300; ++i) {
        sent.emplace_back(i % 50 == 0 ? 1'000'000 : random() % 3'000, char('a' + i % 26));
        ASSERT_TRUE(queue.push("", sent.back()));
    }
    size_t got = 0;
    for (int step = 0; got < sent.size(); ++step) {
        ASSERT_LT(step, 1'000'000);
        ASSERT_NE(queue.write_to(client, 1 + random() % 50'000), OutQueue::WriteResult::failed)
            << client.last_error();
        ASSERT_EQ(reader.read_from(server, 1 + random() % 50'000), FrameReader::ReadResult::open)
            << server.last_error();
        for (std::string_view frame; reader.next(frame); ++got)
            ASSERT_TRUE(frame == sent[got]) << got;
        (void)client.flush();
    }
    EXPECT_TRUE(queue.empty());
    EXPECT_EQ(server.identity(), "web");
}

TEST(Tls, RejectsUnknownIdentity) {
    const SocketPair pair;
    Tls client(pair.left.get(), TlsKey{"web", std::string(32, 'k')});
    Tls server(pair.right.get(), [](const std::string& name) -> std::optional<std::string> {
        EXPECT_EQ(name, "web");
        return std::nullopt;
    });
    char byte = 0;
    const iovec piece{&byte, 1};
    for (int i = 0; i < 10 && server.last_error().empty(); ++i) {
        ASSERT_EQ(client.send(&piece, 1), -1);
        ASSERT_EQ(server.receive(&byte, 1), -1);
    }
    EXPECT_NE(server.last_error(), "");
    EXPECT_EQ(server.identity(), "");
}

// GnuTLS updates its keys automatically after some millions of records, so every busy connection
// must survive a key update.
TEST(Tls, SurvivesKeyUpdates) {
    const SocketPair pair;
    Tls server(pair.right.get(), fixed_secret(std::string(32, 'k')));
    gnutls_session_t peer = nullptr;
    gnutls_psk_client_credentials_t credentials = nullptr;
    std::string secret(32, 'k');
    const gnutls_datum_t key{reinterpret_cast<unsigned char*>(secret.data()),
                             unsigned(secret.size())};
    ASSERT_EQ(gnutls_init(&peer, GNUTLS_CLIENT | GNUTLS_NONBLOCK), 0);
    ASSERT_EQ(gnutls_priority_set_direct(peer, "NORMAL:-VERS-ALL:+VERS-TLS1.3:+ECDHE-PSK", nullptr),
              0);
    ASSERT_EQ(gnutls_psk_allocate_client_credentials(&credentials), 0);
    ASSERT_EQ(gnutls_psk_set_client_credentials(credentials, "web", &key, GNUTLS_PSK_KEY_RAW), 0);
    ASSERT_EQ(gnutls_credentials_set(peer, GNUTLS_CRD_PSK, credentials), 0);
    gnutls_transport_set_int(peer, pair.left.get());
    char byte = 0;
    for (int done = -1; done != 0;) {
        done = gnutls_handshake(peer);
        ASSERT_TRUE(done == 0 || done == GNUTLS_E_AGAIN) << gnutls_strerror(done);
        ASSERT_EQ(server.receive(&byte, 1), -1);
        ASSERT_EQ(errno, EAGAIN) << server.last_error();
    }
    for (char sent = 'a'; sent < 'k'; ++sent) {
        // GNUTLS_KU_PEER updates the keys of both directions.
        ASSERT_GE(gnutls_session_key_update(peer, GNUTLS_KU_PEER), 0);
        ASSERT_EQ(gnutls_record_send(peer, &sent, 1), 1);
        while (server.receive(&byte, 1) != 1) ASSERT_EQ(errno, EAGAIN) << server.last_error();
        EXPECT_EQ(byte, sent);
        const iovec piece{&sent, 1};
        ASSERT_EQ(server.send(&piece, 1), 1) << server.last_error();
        ssize_t got = GNUTLS_E_AGAIN;
        while (got == GNUTLS_E_AGAIN) got = gnutls_record_recv(peer, &byte, 1);
        ASSERT_EQ(got, 1) << gnutls_strerror(int(got));
        EXPECT_EQ(byte, sent);
        // GnuTLS treats more than eight key updates per second as an attack.
        ::usleep(200'000);
    }
    gnutls_deinit(peer);
    gnutls_psk_free_client_credentials(credentials);
}

TEST(Tls, RejectsIncorrectSecret) {
    const SocketPair pair;
    Tls client(pair.left.get(), TlsKey{"web", std::string(32, 'k')});
    Tls server(pair.right.get(), fixed_secret(std::string(32, 'x')));
    char byte = 0;
    const iovec piece{&byte, 1};
    while (client.last_error().empty() && server.last_error().empty()) {
        ASSERT_EQ(client.send(&piece, 1), -1);
        ASSERT_EQ(server.receive(&byte, 1), -1);
    }
    EXPECT_EQ(errno, EPROTO);
}

TEST(Tls, RejectsPlaintextInput) {
    const SocketPair pair;
    Tls server(pair.right.get(), fixed_secret(std::string(32, 'k')));
    ASSERT_EQ(::send(pair.left.get(), "hello, anybody there?", 21, 0), 21);
    char byte = 0;
    EXPECT_EQ(server.receive(&byte, 1), -1);
    EXPECT_EQ(errno, EPROTO);
    EXPECT_NE(server.last_error(), "");
}

}  // namespace
}  // namespace assent::net
