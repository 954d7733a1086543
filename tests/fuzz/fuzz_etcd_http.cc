// Sends arbitrary bytes to the server of assent-etcd, as HTTP/1.1 or HTTP/2. Once the client has
// gone, the connection must be freed and no call may remain open.
#include <sys/socket.h>

#include <cstdlib>
#include <vector>

#include "etcd/http/server.h"
#include "input.h"

namespace {

using namespace assent;
using namespace assent::etcd;

class EmptyService : public Service {
  public:
    void start_call(const CallPtr& call, std::string_view) override {
        calls.push_back(call);
        call->send("");
        if (call->method() != Method::watch && call->method() != Method::lease_keep_alive) {
            return call->finish({});
        }
        Call::Handlers handlers;
        handlers.on_request = [call](std::string_view) { call->send(""); };
        handlers.on_requests_end = [call] { call->finish(kNoLeader); };
        call->set_handlers(std::move(handlers));
    }
    void get_page(const Peer&, std::string_view path, std::function<void(Page)> done) override {
        done({200, "text/plain", std::string(path)});
    }
    Status check_credentials(const Peer&, std::string_view) override {
        return is_trusting ? Status{} : kPermissionDenied;
    }
    bool is_serving() const override { return true; }

    bool is_trusting = false;
    std::vector<CallPtr> calls;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    fuzz::Input input(data, size);
    Loop loop;
    EmptyService service;
    service.is_trusting = input.byte() & 1;
    Server server(loop, service, {});

    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) != 0) std::abort();
    Fd client(ends[0]);
    server.adopt(Fd(ends[1]), Transport::plain);

    // Sends one piece in each batch.
    std::function<void()> step = [&] {
        if (server.connection_count() == 0) return loop.stop();
        if (input.empty()) {
            client.reset();
        } else {
            const std::string_view piece = input.piece();
            send(client.get(), piece.data(), piece.size(), MSG_NOSIGNAL);
        }
        loop.defer(step);
    };
    loop.defer(step);
    loop.run();
    for (const CallPtr& call : service.calls) {
        if (call->is_open()) std::abort();
    }
    return 0;
}
