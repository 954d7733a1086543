// A minimal replicated log that serves as a lower bound for the cost of a write. The leader writes
// and syncs each batch while its followers do the same, and replies once one follower has synced it
// too. There are no elections and no reads. With --store, each server also puts the values into
// RocksDB, as a system that serves reads would have to.
#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <memory>
#include <optional>
#include <thread>
#include <vector>

#ifdef ASSENT_WITH_ROCKSDB
#include <rocksdb/db.h>
#include <rocksdb/write_batch.h>

#include "common/rocks/pointer.h"
#endif

#include "common/net/tcp.h"
#include "connection.h"
#include "peers.h"

namespace assent::peers {
namespace {

// The size of the log file, which is overwritten cyclically.
constexpr size_t kFileBytes = 64 << 20;

// Returns the total size of the complete frames at the start of `in`, and adds their number to
// `count`. A frame is a 4-byte length followed by the payload. The server acknowledges frames with
// an 8-byte count of all frames received on the connection.
size_t scan_complete_frames(std::string_view in, uint64_t& count) {
    size_t consumed = 0;
    uint32_t size = 0;
    while (in.size() - consumed >= sizeof size) {
        std::memcpy(&size, in.data() + consumed, sizeof size);
        if (in.size() - consumed - sizeof size < size) break;
        consumed += sizeof size + size;
        ++count;
    }
    return consumed;
}

#ifdef ASSENT_WITH_ROCKSDB
class Store {
  public:
    explicit Store(const std::string& directory) {
        rocksdb::Options options;
        options.create_if_missing = true;
        options.compression = rocksdb::kNoCompression;
        options.max_background_jobs = 2;
        RocksdbPointer db = nullptr;
        if (const rocksdb::Status s = rocksdb::DB::Open(options, directory, &db); !s.ok())
            throw Failure("cannot open a store: " + s.ToString());
        db_ = std::unique_ptr<rocksdb::DB>(std::move(db));
        // The server's own log file already makes the writes durable.
        write_.disableWAL = true;
    }
    // Stores a sequence of complete frames. Each payload is an assent-bench key followed by its
    // value.
    void put(std::string_view frames) {
        constexpr size_t kKeyBytes = 15;
        rocksdb::WriteBatch batch;
        uint32_t size = 0;
        for (; !frames.empty(); frames.remove_prefix(sizeof size + size)) {
            std::memcpy(&size, frames.data(), sizeof size);
            if (size < kKeyBytes) continue;
            const char* key = frames.data() + sizeof size;
            if (!batch.Put({key, kKeyBytes}, {key + kKeyBytes, size - kKeyBytes}).ok())
                throw Failure("cannot add a value to the RocksDB write batch");
        }
        if (const rocksdb::Status s = db_->Write(write_, &batch); !s.ok())
            throw Failure(s.ToString());
    }

  private:
    std::unique_ptr<rocksdb::DB> db_;
    rocksdb::WriteOptions write_;
};
#else
struct Store {
    explicit Store(const std::string&) { throw Failure("built without RocksDB"); }
    void put(std::string_view) {}
};
#endif

struct Link {
    Fd fd;
    std::string in;
    // For a client, the number of frames received. For a follower, the number of frames that it has
    // acknowledged.
    uint64_t count = 0;
    // The count that was last acknowledged to a client.
    uint64_t acknowledged = 0;

    bool receive() {
        char bytes[256 << 10];
        const ssize_t n = ::recv(fd.get(), bytes, sizeof bytes, 0);
        if (n > 0) in.append(bytes, size_t(n));
        return n > 0;
    }
    void send(std::string_view bytes) const {
        while (!bytes.empty()) {
            const ssize_t n = ::send(fd.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
            if (n <= 0) throw Failure(std::string("cannot send: ") + std::strerror(errno));
            bytes.remove_prefix(size_t(n));
        }
    }
};

class Server {
  public:
    Server(const std::string& listen_address, const std::string& path,
           const std::vector<std::string>& followers)
        : file_(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)) {
        const std::string zeros(1 << 20, '\0');
        for (size_t offset = 0; offset < kFileBytes; offset += zeros.size())
            if (::pwrite(file_.get(), zeros.data(), zeros.size(), off_t(offset)) < 0)
                throw Failure("cannot write " + path);
        ::fsync(file_.get());
        for (const std::string& follower : followers)
            followers_.push_back(open_connection(parse_address(follower)));
        const net::Address address = parse_address(listen_address);
        listener_ = Fd(::socket(address.family(), SOCK_STREAM | SOCK_CLOEXEC, 0));
        if (::bind(listener_.get(), address.data(), address.size()) != 0 ||
            ::listen(listener_.get(), SOMAXCONN) != 0)
            throw Failure("cannot listen at " + listen_address + ": " + std::strerror(errno));
    }

    void open_store(const std::string& directory) { store_.emplace(directory); }

    [[noreturn]] void run() {
        for (;;) {
            read_from_clients();
            if (batch_.empty()) continue;
            for (const Link& follower : followers_) follower.send(batch_);
            if (offset_ + batch_.size() > kFileBytes) offset_ = 0;
            if (::pwrite(file_.get(), batch_.data(), batch_.size(), off_t(offset_)) < 0 ||
                ::fdatasync(file_.get()) != 0)
                throw Failure(std::string("cannot write: ") + std::strerror(errno));
            offset_ += batch_.size();
            const std::string written = std::exchange(batch_, {});
            while (!followers_.empty() && !is_replicated()) read_follower_acks();
            for (Link& client : clients_) {
                if (client.acknowledged == client.count) continue;
                client.acknowledged = client.count;
                try {
                    client.send({reinterpret_cast<const char*>(&client.acknowledged),
                                 sizeof client.acknowledged});
                } catch (const Failure&) {
                    // The client has disconnected. The next poll() detects that and removes it.
                }
            }
            if (store_) store_->put(written);
        }
    }

  private:
    static Link open_connection(const net::Address& to) {
        for (;;) {
            Fd fd(::socket(to.family(), SOCK_STREAM | SOCK_CLOEXEC, 0));
            net::tune_tcp(fd.get());
            if (::connect(fd.get(), to.data(), to.size()) == 0) return {std::move(fd), {}};
            // The follower is not listening yet.
            std::this_thread::sleep_for(std::chrono::milliseconds(20));
        }
    }

    // Waits for input, appends the complete frames to batch_, and accepts new connections.
    void read_from_clients() {
        std::vector<pollfd> fds{{listener_.get(), POLLIN, 0}};
        for (const Link& client : clients_) fds.push_back({client.fd.get(), POLLIN, 0});
        ::poll(fds.data(), fds.size(), -1);
        for (size_t i = clients_.size(); i > 0; --i) {
            if (!fds[i].revents) continue;
            Link& client = clients_[i - 1];
            if (!client.receive()) {
                clients_.erase(clients_.begin() + std::ptrdiff_t(i - 1));
                continue;
            }
            const uint64_t before = client.count;
            const size_t complete_bytes = scan_complete_frames(client.in, client.count);
            batch_.append(client.in, 0, complete_bytes);
            client.in.erase(0, complete_bytes);
            total_ += client.count - before;
        }
        if (fds[0].revents) {
            clients_.push_back(
                {Fd(::accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC)), {}});
            net::tune_tcp(clients_.back().fd.get());
        }
    }

    bool is_replicated() const {
        return std::any_of(followers_.begin(), followers_.end(),
                           [this](const Link& f) { return f.count >= total_; });
    }

    void read_follower_acks() {
        std::vector<pollfd> fds;
        for (const Link& follower : followers_) fds.push_back({follower.fd.get(), POLLIN, 0});
        ::poll(fds.data(), fds.size(), -1);
        for (size_t i = 0; i < fds.size(); ++i) {
            Link& follower = followers_[i];
            if (!fds[i].revents) continue;
            if (!follower.receive()) throw Failure("a follower closed its connection");
            for (; follower.in.size() >= sizeof follower.count;
                 follower.in.erase(0, sizeof follower.count))
                std::memcpy(&follower.count, follower.in.data(), sizeof follower.count);
        }
    }

    std::optional<Store> store_;
    Fd file_, listener_;
    std::vector<Link> followers_, clients_;
    std::string batch_;
    uint64_t offset_ = 0;
    uint64_t total_ = 0;
};

class Floor : public Connection {
  public:
    using Connection::Connection;
    void put(const std::string& key, std::string value, Done done) override {
        const auto size = uint32_t(key.size() + value.size());
        write_bytes({reinterpret_cast<const char*>(&size), sizeof size});
        write_bytes(key);
        write_bytes(value);
        await_reply(++last_request_, std::move(done));
    }
    void get(const std::string& key, Done done) override { put(key, {}, std::move(done)); }

  private:
    void on_connected() override {
        last_request_ = 0;
        mark_ready();
    }
    size_t parse_input(std::string_view in) override {
        uint64_t count = 0;
        size_t consumed = 0;
        for (; in.size() - consumed >= sizeof count; consumed += sizeof count)
            std::memcpy(&count, in.data() + consumed, sizeof count);
        while (oldest_pending() && oldest_pending() <= count) finish(oldest_pending(), "");
        return consumed;
    }
    uint64_t last_request_ = 0;
};

}  // namespace

int serve_floor(const std::vector<std::string>& arguments) {
    const bool use_store = !arguments.empty() && arguments[0] == "--store";
    if (arguments.size() < 2u + use_store) return 64;
    const auto first = arguments.begin() + use_store;
    try {
        Server server(first[0], first[1], {first + 2, arguments.end()});
        if (use_store) server.open_store(first[1] + ".db");
        server.run();
    } catch (const Failure& failure) {
        std::fprintf(stderr, "%s\n", failure.what());
        return 1;
    }
}

std::unique_ptr<bench::Target> make_floor(lib::Reactor& reactor, const std::string& endpoint,
                                          const bench::BenchOptions&) {
    return std::make_unique<Floor>(reactor, endpoint);
}

}  // namespace assent::peers
