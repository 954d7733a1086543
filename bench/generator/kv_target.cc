// Sends benchmark requests to the key-value application through the client library.
#include "kv_target.h"

#include <utility>

#include "client/libassent/addresses.h"
#include "client/libassent/client.h"
#include "common/codec/kv_requests.h"

namespace assent::bench {
namespace {

constexpr std::chrono::milliseconds kRequestTimeout(10'000);
// The maximum total size of the requests in flight on one connection.
constexpr size_t kMaxOutstandingBytes = 64u << 20;

pb::ReadLevel parse_level(const std::string& name) {
    if (name == "local") return pb::LEVEL_LOCAL;
    return name == "master-local" ? pb::LEVEL_MASTER_LOCAL : pb::LEVEL_LINEARIZABLE;
}

class KvTarget : public Target {
  public:
    KvTarget(lib::Reactor& reactor, const std::string& address, const BenchOptions& options)
        : client_(reactor, lib::ClientOptions{address,
                                              options.group,
                                              "assent-bench",
                                              {.fail_if_no_majority = true},
                                              key_file(options.key_file)}),
          level_(parse_level(options.level)),
          is_claim_benchmark_(options.operation == Operation::claim) {}

    void connect(lib::Time deadline) override {
        const pb::Reply reply = client_.connect(deadline);
        if (reply.code() != pb::DONE) throw Failure(reply.reason(), reply.code());
    }
    bool can_submit() const override {
        return client_.session.up() && client_.requests.bytes() < kMaxOutstandingBytes;
    }

    void put(const std::string& key, std::string value, Done done) override {
        if (is_claim_benchmark_) return acquire_and_release(key, std::move(done));
        submit(lib::make_write_request(kv::encode_put(key, value)),
               [done = std::move(done)](pb::Reply&& reply) { done(reply.code(), reply.reason()); });
    }
    void del(const std::string& key, Done done) override {
        submit(lib::make_write_request(kv::encode_del(key)),
               [done = std::move(done)](pb::Reply&& reply) { done(reply.code(), reply.reason()); });
    }
    void get(const std::string& key, Done done) override {
        pb::Request request;
        request.mutable_read()->set_query(kv::encode_get(key));
        request.mutable_read()->set_level(level_);
        submit(std::move(request), [done = std::move(done)](pb::Reply&& reply) {
            if (reply.code() != pb::DONE) return done(reply.code(), reply.reason());
            const auto result = kv::decode_get(reply.result());
            done(!result ? pb::OTHER_ERROR : result->value ? pb::DONE : pb::NO_SUCH_KEY, "");
        });
    }

    size_t outstanding() const override {
        return is_claim_benchmark_ ? claims_in_flight_ : client_.requests.outstanding();
    }
    uint64_t connect_count() const override { return client_.requests.connect_count(); }
    void tick(lib::Time now) override { client_.tick(now_ = now); }
    void flush(lib::Time now) override { client_.flush(now); }
    lib::Time next_tick() const override { return client_.next_tick(); }

  private:
    void acquire_and_release(const std::string& name, Done done) {
        pb::KvOpen open_request;
        open_request.set_lock(name);
        open_request.set_ends_with(pb::KV_PROCESS);
        const auto claim = std::make_shared<uint64_t>();
        *claim =
            client_.claims.acquire(std::move(open_request), [this, claim, done = std::move(done)] {
                const lib::ClaimState state = *client_.claims.state(*claim);
                const auto on_released = [this, done, state](pb::Reply&& reply) {
                    --claims_in_flight_;
                    const bool was_held = state.stage == lib::Holder::Stage::held;
                    done(was_held ? reply.code() : state.code,
                         was_held ? reply.reason() : state.reason);
                };
                submit(*client_.claims.release(*claim), on_released);
            });
        if (!*claim)
            throw Failure("a connection can have at most 1024 locks: use more connections with -c",
                          pb::USAGE);
        ++claims_in_flight_;
        client_.claims.tick(now_);
    }
    void submit(pb::Request&& request, lib::ClientRequests::CompletionFn done) {
        client_.requests.submit(std::move(request), now_ + kRequestTimeout, std::move(done),
                                lib::ClientRequests::AllowRetry::no);
        client_.requests.send_queued(now_);
    }

    lib::Client client_;
    const pb::ReadLevel level_;
    const bool is_claim_benchmark_;
    size_t claims_in_flight_ = 0;
    lib::Time now_;
};

}  // namespace

std::unique_ptr<Target> make_kv_target(lib::Reactor& reactor, const std::string& address,
                                       const BenchOptions& options) {
    return std::make_unique<KvTarget>(reactor, address, options);
}

}  // namespace assent::bench
