// The steps that most calls share: parsing, reading or writing through the replica, and responding.
#pragma once

#include <random>
#include <utility>

#include "etcd/api/etcd_service.h"
#include "etcd/api/header.h"
#include "etcd/api/scan_queue.h"
#include "etcd/store/validation.h"

namespace assent::etcd {

// Use a runner only on the loop's thread. The replica must not invoke callbacks after the runner
// has been destroyed.
class CallRunner {
  public:
    CallRunner(Loop& loop, Replica& replica, AccessControl& access, const ServiceOptions& options)
        : replica_(replica), access_(access), scans_(loop), limits_(options.limits),
          json_timeout_us_(options.json_timeout_us), grpc_timeout_us_(options.grpc_timeout_us) {}

    Replica& replica() const { return replica_; }
    const Store& store() const { return replica_.store(); }
    AccessControl& access() const { return access_; }
    uint64_t pending_write_count() const { return pending_write_count_; }
    uint64_t failed_write_count() const { return failed_write_count_; }

    // Refuses the call and returns false if the request is malformed.
    bool parse(Call& call, std::string_view request, google::protobuf::MessageLite& message) const {
        return message.ParseFromArray(request.data(), int(request.size())) ||
               access_.admit(call, {Code::invalid_argument,
                                    "assent-etcd: the request is not a valid message"});
    }

    template <typename Response> void send(Call& call, Response& response) const {
        fill_header(replica_, *response.mutable_header());
        call.send(response.SerializeAsString());
    }

    // Sends the only response of a unary call.
    template <typename Response> void respond(Call& call, Response& response) const {
        send(call, response);
        call.finish({});
    }

    // Whether a command uses Replica::forward(). The local store need not contain such a write when
    // its result arrives.
    enum class Forwarding : uint8_t { never, if_needed, always };
    // Validates and replicates a command, within the time limit that applies to `call`.
    void write(const CallPtr& call, pb::Command command, Replica::WriteDone done,
               Forwarding forwarding = Forwarding::never);
    // Writes or forwards a command, and finishes the call with its result.
    void write_and_respond(const CallPtr& call, pb::Command command);

    // Calls `run` when the store is as current as it can become. A refusal must wait for that,
    // because the client may just have been given a permission through another node.
    void catch_up(const CallPtr& call, std::function<void()> run) const;

    void wait_until_current(const Call& call, Replica::ReadDone done) const {
        replica_.wait_until_current(get_timeout_us(call), std::move(done));
    }

    void read_time_to_live(const Call& call, int64_t lease, Replica::TimeDone done) const {
        replica_.read_time_to_live(lease, get_timeout_us(call), std::move(done));
    }

    // Calls `read(call)` once the store contains all writes that have been confirmed so far, or
    // finishes the call with an error.
    template <typename Read> void read_linearizably(const CallPtr& call, Read read) const {
        wait_until_current(*call, [call, read = std::move(read)](const Status& status) {
            if (!status.is_ok()) return call->finish(status);
            if (call->is_open()) read(call);
        });
    }

    // Calls `read(call)` when ScanQueue allows it, or finishes the call with an error.
    template <typename Read> void scan(const CallPtr& call, Read read) {
        const uint64_t generation = replica_.state().generation;
        scans_.submit(call, get_timeout_us(*call),
                      [this, call, generation, read = std::move(read)] {
                          // An older snapshot may have replaced the store during the wait.
                          if (replica_.state().generation != generation)
                              return call->finish(kTimedOut);
                          read(call);
                      });
    }

    // Like read_linearizably(), for a read whose cost depends on the size of the store.
    template <typename Read> void scan_linearizably(const CallPtr& call, Read read) {
        read_linearizably(call, [this, read = std::move(read)](const CallPtr& reader) {
            scan(reader, read);
        });
    }

    // Returns a random positive ID.
    int64_t make_lease_id() {
        return std::uniform_int_distribution<int64_t>(1, int64_t{1} << 62)(random_);
    }

  private:
    static uint64_t make_seed() {
        std::random_device device;
        return uint64_t{device()} << 32 | device();
    }

    int64_t get_timeout_us(const Call& call) const {
        return call.is_json() ? json_timeout_us_ : grpc_timeout_us_;
    }

    void submit(const Call& call, pb::Command command, Replica::WriteDone done,
                Forwarding forwarding);

    Replica& replica_;
    AccessControl& access_;
    ScanQueue scans_;
    const RequestLimits limits_;
    const int64_t json_timeout_us_;
    const int64_t grpc_timeout_us_;
    uint64_t pending_write_count_ = 0;
    uint64_t failed_write_count_ = 0;
    std::mt19937_64 random_{make_seed()};
};

}  // namespace assent::etcd
