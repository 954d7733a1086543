// Benchmark clients that use ZooKeeper's binary protocol.
#include <algorithm>

#include "connection.h"
#include "peers.h"

namespace assent::peers {
namespace {

enum Operation : int32_t {
    kCreate = 1,
    kDelete = 2,
    kGetData = 4,
    kSetData = 5,
    kGetChildren = 8,
    kSync = 9
};
enum Mode : int32_t { kPersistent = 0, kEphemeralSequential = 3 };
constexpr int32_t kNoNode = -101;
constexpr int32_t kNodeExists = -110;
constexpr int32_t kSessionMs = 30'000;

void put_number(uint64_t value, size_t bytes, std::string& out) {
    while (bytes-- > 0) out.push_back(char(value >> (8 * bytes)));
}

void put_bytes(std::string_view bytes, std::string& out) {
    put_number(bytes.size(), 4, out);
    out += bytes;
}

int32_t get_int(std::string_view bytes) {
    uint32_t value = 0;
    for (char c : bytes.substr(0, 4)) value = value << 8 | uint8_t(c);
    return int32_t(value);
}

// A ZooKeeper client for puts and gets. Replies arrive in request order, and each carries the
// number of its request.
class ZooKeeper : public Connection {
  public:
    ZooKeeper(lib::Reactor& reactor, const std::string& endpoint, bool local)
        : Connection(reactor, endpoint), local_(local) {}

    void put(const std::string& key, std::string value, Done done) override {
        std::string body;
        put_bytes(value, body);
        put_number(uint32_t(-1), 4, body);  // Version -1 matches any version.
        const int32_t number = send_request(kSetData, key, body);
        // setData fails if the znode does not exist, so the first write of a key has to create it.
        await_reply(uint64_t(number), [this, key, value = std::move(value),
                                       done](int code, const std::string& reason) {
            if (reason != kMissing) return done(code, reason);
            await_reply(uint64_t(create(key, value)), done);
        });
    }
    void get(const std::string& key, Done done) override {
        if (!local_) send_request(kSync, key, "");
        await_reply(uint64_t(send_request(kGetData, key, std::string(1, '\0'))), std::move(done));
    }

  protected:
    static constexpr const char* kMissing = "the znode does not exist";

    // Returns the body of the current reply. It is valid only during the reply's callback.
    std::string_view response() const { return response_; }
    // Returns the parent of all znodes that this connection creates.
    virtual std::string parent() const { return "bench"; }

    void on_connected() override {
        std::string hello;
        put_number(0, 4, hello);
        put_number(0, 8, hello);
        put_number(kSessionMs, 4, hello);
        put_number(0, 8, hello);
        put_bytes(std::string(16, '\0'), hello);
        hello.push_back('\0');
        std::string frame;
        put_bytes(hello, frame);
        write_bytes(frame);
        has_session_ = false;
    }

    int32_t send_request(Operation operation, const std::string& key, const std::string& body) {
        std::string request;
        put_number(uint32_t(++last_request_), 4, request);
        put_number(operation, 4, request);
        put_bytes("/" + key, request);
        std::string frame;
        put_bytes(request + body, frame);
        write_bytes(frame);
        return last_request_;
    }

    int32_t create(const std::string& key, const std::string& value, Mode mode = kPersistent) {
        std::string body;
        put_bytes(value, body);
        // The ACL has one entry, which grants all permissions (31) to everyone.
        put_number(1, 4, body);
        put_number(31, 4, body);
        put_bytes("world", body);
        put_bytes("anyone", body);
        put_number(mode, 4, body);
        return send_request(kCreate, key, body);
    }

  private:
    size_t parse_input(std::string_view in) override {
        size_t consumed = 0;
        while (in.size() - consumed >= 4) {
            const auto size = size_t(get_int(in.substr(consumed)));
            if (in.size() - consumed - 4 < size) break;
            const std::string_view frame = in.substr(consumed + 4, size);
            if (has_session_)
                handle_reply(frame);
            else
                handle_connect_response(frame);
            consumed += 4 + size;
        }
        return consumed;
    }

    void handle_connect_response(std::string_view frame) {
        if (frame.size() < 8 || get_int(frame.substr(4)) <= 0)
            throw Failure("ZooKeeper did not grant a session");
        has_session_ = true;
        // The reply is ignored, because the parent may already exist.
        create(parent(), "");
        mark_ready();
    }

    void handle_reply(std::string_view frame) {
        if (frame.size() < 16) throw Failure("ZooKeeper sent a truncated reply");
        const int32_t error = get_int(frame.substr(12));
        response_ = frame.substr(16);
        const bool done = error == 0 || error == kNodeExists;
        finish(uint64_t(get_int(frame)), done ? ""
                                         : error == kNoNode
                                             ? kMissing
                                             : "ZooKeeper error " + std::to_string(error));
    }

    const bool local_;
    bool has_session_ = false;
    int32_t last_request_ = 0;
    std::string_view response_;
};

// Removes a length-prefixed string from the start of `bytes` and returns it.
std::string_view consume_string(std::string_view& bytes) {
    const auto size = size_t(get_int(bytes));
    if (bytes.size() < 4 || bytes.size() - 4 < size)
        throw Failure("ZooKeeper sent a truncated reply");
    const std::string_view consumed = bytes.substr(4, size);
    bytes.remove_prefix(4 + size);
    return consumed;
}

// A client whose put() acquires and releases a lock with the recipe from ZooKeeper's manual. Only
// one put() may be outstanding at a time.
class ZooKeeperLock : public ZooKeeper {
  public:
    ZooKeeperLock(lib::Reactor& reactor, const std::string& endpoint)
        : ZooKeeper(reactor, endpoint, false) {}

    void put(const std::string&, std::string, Done done) override {
        done_ = std::move(done);
        const int32_t number = create(parent() + "/n", "", kEphemeralSequential);
        // ZooKeeper executes the requests of a session in order, so the children can be listed
        // without waiting for this reply, which saves a round trip.
        await_reply(uint64_t(number), [this](int, const std::string& reason) {
            std::string_view bytes = response();
            own_znode_ = reason.empty() ? consume_string(bytes).substr(parent().size() + 2) : "";
        });
        list_contenders();
    }

  private:
    // A watch event arrives as a reply with this request number.
    static constexpr uint64_t kWatchEvent = uint64_t(-1);

    std::string parent() const override { return lock_name(); }

    void list_contenders() {
        await_reply(uint64_t(send_request(kGetChildren, parent(), std::string(1, '\0'))),
                    [this](int code, const std::string& reason) {
                        if (!reason.empty()) return done_(code, reason);
                        if (own_znode_.empty())
                            throw Failure("ZooKeeper did not create the lock's znode");
                        std::string_view bytes = response().substr(
                                             std::min<size_t>(4, response().size())),
                                         predecessor;
                        while (!bytes.empty())
                            if (const std::string_view child = consume_string(bytes);
                                child < own_znode_)
                                predecessor = std::max(predecessor, child);
                        if (predecessor.empty())
                            release_lock();
                        else
                            watch(std::string(predecessor));
                    });
    }

    void watch(const std::string& child) {
        const int32_t number = send_request(kGetData, parent() + "/" + child, std::string(1, '\1'));
        await_reply(uint64_t(number), [this](int code, const std::string& reason) {
            if (reason == kMissing) return list_contenders();
            if (!reason.empty()) return done_(code, reason);
            await_reply(kWatchEvent, [this](int event_code, const std::string& message) {
                if (message.empty())
                    list_contenders();
                else
                    done_(event_code, message);
            });
        });
    }

    void release_lock() {
        std::string any_version;
        put_number(uint32_t(-1), 4, any_version);
        await_reply(uint64_t(send_request(kDelete, parent() + "/" + own_znode_, any_version)),
                    done_);
    }

    Done done_;
    std::string own_znode_;
};

}  // namespace

std::unique_ptr<bench::Target> make_zookeeper_lock(lib::Reactor& reactor,
                                                   const std::string& endpoint,
                                                   const bench::BenchOptions&) {
    return std::make_unique<ZooKeeperLock>(reactor, endpoint);
}

std::unique_ptr<bench::Target> make_zookeeper(lib::Reactor& reactor, const std::string& endpoint,
                                              const bench::BenchOptions& options) {
    return std::make_unique<ZooKeeper>(reactor, endpoint, options.level == "local");
}

}  // namespace assent::peers
