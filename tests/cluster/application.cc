// An attached application for the cluster tests that implements the wire protocol directly
// (doc/reference/application-protocol.md). It appends one line per decided entry to FILE:
// "INDEX TAB DATA" for a confirmed entry and "INDEX TAB !REASON" for a cancelled one.
//
//   assent-test-application SOCKET GROUP NODE FILE [MAX_PENDING]
//
// A prefix in the data of a write triggers a fault on the listed nodes:
//   "reject@1,3 "   Nodes 1 and 3 reject the write.
//   "die@2 "        The application on node 2 exits when it is asked to prepare the write.
//   "lie@3 "        Node 3 stores different data, if this process prepared the write.
//   "misreport@3 "  Node 3 reports a different result.
//
// Marker files trigger other faults:
//   FILE.die     The application removes the marker and exits at the first chunk of a snapshot.
//   FILE.reject  The application rejects all writes.
//   FILE.lazy    The application does not report applied entries as durable.
//   FILE.plain   The application attaches without support for snapshots.
//
// The exit code is 3 if the daemon refuses or detaches the application for a permanent reason.
#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <string>
#include <utility>

#include "proto/client.pb.h"
#include "tests/support/application_runs.h"

namespace pb = assent::pb;

namespace {

[[noreturn]] void fail(const std::string& operation) {
    std::fprintf(stderr, "%s: %s\n", operation.c_str(), std::strerror(errno));
    std::exit(1);
}

void print(const std::string& line) {
    std::printf("%s\n", line.c_str());
    std::fflush(stdout);
}

// Returns whether `data` starts with "WORD@LIST" and the comma-separated LIST contains `node`.
bool targets_node(const std::string& data, const std::string& word, const std::string& node) {
    if (data.compare(0, word.size() + 1, word + "@") != 0) return false;
    const std::string list =
        "," + data.substr(word.size() + 1, data.find(' ') - word.size() - 1) + ",";
    return list.find("," + node + ",") != std::string::npos;
}

// The application's state file. It holds the cluster ID and one line per decided entry.
class Store {
  public:
    explicit Store(const std::string& path) : path_(path) {
        const size_t complete_bytes = load();
        fd_ = ::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
        if (fd_ < 0) fail(path);
        // Remove an incomplete last line.
        if (::ftruncate(fd_, off_t(complete_bytes)) != 0) fail(path);
    }
    // Reloads the state from the file and returns the size of its complete lines in bytes. This is
    // called before each Attach, because another process may have changed the file.
    size_t load() {
        applied_ = lines_ = cluster_high_ = cluster_low_ = 0;
        digest_ = kFnvBasis;
        unwritten_.clear();
        std::ifstream in(path_);
        std::string line;
        size_t complete_bytes = 0;
        while (std::getline(in, line) && !in.eof()) {
            complete_bytes += line.size() + 1;
            if (line.compare(0, 8, "cluster ") == 0) {
                std::sscanf(line.c_str(), "cluster %lx %lx", &cluster_high_, &cluster_low_);
            } else {
                update_digest(line);
                applied_ = std::strtoull(line.c_str(), nullptr, 10);
                ++lines_;
            }
        }
        return complete_bytes;
    }
    std::string contents() const {
        std::ifstream in(path_, std::ios::binary);
        return {std::istreambuf_iterator<char>(in), {}};
    }
    // Appends snapshot data to a temporary file, which install_snapshot() renames to the store.
    void append_snapshot_data(const std::string& bytes) {
        std::ofstream out(path_ + ".new", std::ios::binary | std::ios::app);
        out << bytes << std::flush;
        if (!out) fail("writing the snapshot");
    }
    void discard_snapshot() const { ::unlink((path_ + ".new").c_str()); }
    void install_snapshot() {
        ::close(fd_);
        fd_ = ::open((path_ + ".new").c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
        if (fd_ < 0 || ::fdatasync(fd_) != 0 ||
            ::rename((path_ + ".new").c_str(), path_.c_str()) != 0)
            fail(path_);
        load();
    }
    bool should_reject() const { return ::access((path_ + ".reject").c_str(), F_OK) == 0; }
    bool is_lazy() const { return ::access((path_ + ".lazy").c_str(), F_OK) == 0; }
    bool has_snapshots_disabled() const { return ::access((path_ + ".plain").c_str(), F_OK) == 0; }
    void exit_if_requested() const {
        if (::unlink((path_ + ".die").c_str()) != 0) return;
        print("exiting on purpose during a snapshot transfer");
        std::_Exit(9);
    }
    void set_cluster_id(uint64_t high, uint64_t low) {
        if (cluster_high_ || !high) return;
        cluster_high_ = high;
        cluster_low_ = low;
        char line[64];
        std::snprintf(line, sizeof line, "cluster %lx %lx\n", high, low);
        unwritten_ += line;
    }
    void add(uint64_t index, const std::string& text) {
        applied_ = index;
        ++lines_;
        const std::string line = std::to_string(index) + "\t" + text;
        update_digest(line);
        unwritten_ += line + "\n";
    }
    void sync() {
        if (unwritten_.empty()) return;
        if (::write(fd_, unwritten_.data(), unwritten_.size()) != ssize_t(unwritten_.size()))
            fail("writing the store");
        if (::fdatasync(fd_) != 0) fail("fdatasync");
        unwritten_.clear();
    }
    // Returns the hash of all entry lines that were loaded or added.
    uint64_t digest() const { return digest_; }
    uint64_t applied() const { return applied_; }
    uint64_t lines() const { return lines_; }
    uint64_t cluster_high() const { return cluster_high_; }
    uint64_t cluster_low() const { return cluster_low_; }

  private:
    static constexpr uint64_t kFnvBasis = 0xcbf29ce484222325;
    void update_digest(const std::string& line) {
        for (const char c : line + "\n") digest_ = (digest_ ^ uint8_t(c)) * 0x100000001b3;
    }

    const std::string path_;
    int fd_ = -1;
    uint64_t digest_ = kFnvBasis;
    uint64_t applied_ = 0, lines_ = 0, cluster_high_ = 0, cluster_low_ = 0;
    std::string unwritten_;
};

// Connects to the daemon, attaches to the group and handles the daemon's messages.
class Application {
  public:
    Application(char** argv, int argc)
        : path_(argv[1]), group_(argv[2]), node_(argv[3]), store_(argv[4]),
          max_pending_(argc > 5 ? uint32_t(std::atoi(argv[5])) : 0) {}

    void run() {
        for (;;) {
            if (connect()) serve();
            ::close(fd_);
            // Retry after a delay, because the daemon is unreachable or busy.
            ::poll(nullptr, 0, 50);
        }
    }

  private:
    bool connect() {
        in_.clear();
        out_.clear();
        fd_ = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
        sockaddr_un address{};
        address.sun_family = AF_UNIX;
        path_.copy(address.sun_path, sizeof address.sun_path - 1);
        if (::connect(fd_, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0)
            return false;
        pb::ClientFrame hello;
        hello.mutable_hello()->set_protocol(8);
        hello.mutable_hello()->set_program("test application");
        queue_frame(hello);
        pb::ClientFrame frame;
        store_.load();
        pb::Attach& attach = *frame.mutable_attach();
        attach.set_group(group_);
        attach.set_applied(store_.applied());
        attach.set_durable(store_.applied());
        attach.set_cluster_high(store_.cluster_high());
        attach.set_cluster_low(store_.cluster_low());
        attach.set_max_pending(max_pending_);
        attach.set_digests(true);
        attach.set_snapshots(!store_.has_snapshots_disabled());
        queue_frame(frame);
        return true;
    }

    // Handles frames until the connection closes. The frames from one read(2) share one sync, and
    // their replies are sent together.
    void serve() {
        while (flush()) {
            char buffer[1 << 16];
            const ssize_t n = ::read(fd_, buffer, sizeof buffer);
            if (n <= 0) return;
            in_.append(buffer, size_t(n));
            size_t offset = 0;
            uint32_t size = 0;
            for (; in_.size() - offset >= 4; offset += 4 + size) {
                std::memcpy(&size, in_.data() + offset, 4);
                if (in_.size() - offset - 4 < size) break;
                pb::ServerFrame frame;
                if (!frame.ParseFromArray(in_.data() + offset + 4, int(size)))
                    fail("cannot parse a frame from the daemon");
                handle_message(frame);
            }
            in_.erase(0, offset);
            store_.sync();
        }
    }

    void handle_message(const pb::ServerFrame& frame) {
        if (frame.has_attach()) {
            const pb::AttachReply& reply = frame.attach();
            print("attach: " + std::to_string(reply.code()) + " next " +
                  std::to_string(reply.next()) + " " + reply.reason());
            if (reply.code() != pb::DONE && reply.code() != pb::BUSY) std::exit(3);
            store_.set_cluster_id(reply.cluster_high(), reply.cluster_low());
        } else if (frame.has_application()) {
            for (const auto& part : assent::test::split_run(frame.application()))
                handle_message(part);
        }
    }

    void handle_message(const pb::ToApplication& message) {
        pb::ClientFrame frame;
        pb::FromApplication& response = *frame.mutable_application();
        switch (message.what_case()) {
            case pb::ToApplication::kJoined:
                store_.set_cluster_id(message.joined().cluster_high(),
                                      message.joined().cluster_low());
                return;
            case pb::ToApplication::kPrepare: prepare(message.prepare(), response); break;
            case pb::ToApplication::kConfirm:
                store_.add(message.confirm().index(), data_to_store(message.confirm()));
                response.mutable_applied()->set_index(message.confirm().index());
                if (!store_.is_lazy())
                    response.mutable_applied()->set_durable(message.confirm().index());
                assent::test::add_result(response).set_data(
                    targets_node(message.confirm().writes(0).data(), "misreport", node_)
                        ? "nothing"
                        : "line " + std::to_string(store_.lines()));
                break;
            case pb::ToApplication::kCancel:
                store_.add(message.cancel().index(), "!" + message.cancel().reason());
                return;
            case pb::ToApplication::kQuery:
                response.mutable_answer()->set_id(message.query().id());
                response.mutable_answer()->set_data(std::to_string(store_.lines()));
                break;
            case pb::ToApplication::kDigest:
                response.mutable_digest()->set_index(message.digest().index());
                response.mutable_digest()->set_value(store_.digest());
                break;
            case pb::ToApplication::kSnapshotSave: return start_snapshot(message.snapshot_save());
            case pb::ToApplication::kSnapshotAck:
                if (message.snapshot_ack().id() == snapshot_.id)
                    send_snapshot_chunks(message.snapshot_ack().bytes());
                return;
            case pb::ToApplication::kSnapshotAbort: snapshot_ = {}; return;
            case pb::ToApplication::kSnapshotLoad: return store_.discard_snapshot();
            case pb::ToApplication::kSnapshotChunk:
                store_.exit_if_requested();
                store_.append_snapshot_data(message.snapshot_chunk().data());
                response.mutable_snapshot_ack()->set_id(message.snapshot_chunk().id());
                response.mutable_snapshot_ack()->set_bytes(message.snapshot_chunk().offset() +
                                                           message.snapshot_chunk().data().size());
                break;
            case pb::ToApplication::kSnapshotEnd:
                if (message.snapshot_end().code() != pb::DONE) return store_.discard_snapshot();
                store_.install_snapshot();
                print("loaded a snapshot of index " + std::to_string(store_.applied()));
                response.mutable_snapshot_loaded()->set_id(message.snapshot_end().id());
                break;
            case pb::ToApplication::kPing:
                response.mutable_pong()->set_id(message.ping().id());
                break;
            case pb::ToApplication::kDetach:
                print("detach: " + message.detach().reason());
                if (message.detach().code() != pb::BUSY) std::exit(3);
                return;
            default: return;
        }
        queue_frame(frame);
    }

    // Starts sending a snapshot. Even a small store is split into several chunks, to exercise flow
    // control.
    void start_snapshot(const pb::ToApplication::SnapshotSave& request) {
        store_.sync();
        std::string data = store_.contents();
        const size_t chunk_bytes = std::clamp<size_t>(data.size() / 64, 64, request.chunk_bytes());
        snapshot_ = {request.id(), store_.applied(), std::move(data), chunk_bytes,
                     request.window_bytes()};
        send_snapshot_chunks(0);
    }
    void send_snapshot_chunks(uint64_t acknowledged_bytes) {
        pb::ClientFrame frame;
        while (snapshot_.offset < snapshot_.data.size() &&
               snapshot_.offset + snapshot_.chunk_bytes <= acknowledged_bytes + snapshot_.window) {
            pb::SnapshotChunk& chunk = *frame.mutable_application()->mutable_snapshot_chunk();
            chunk.set_id(snapshot_.id);
            chunk.set_offset(snapshot_.offset);
            chunk.set_data(snapshot_.data.substr(snapshot_.offset, snapshot_.chunk_bytes));
            snapshot_.offset += chunk.data().size();
            queue_frame(frame);
            flush();
            store_.exit_if_requested();
        }
        if (snapshot_.offset < snapshot_.data.size()) return;
        pb::SnapshotEnd& end = *frame.mutable_application()->mutable_snapshot_end();
        end.set_id(snapshot_.id);
        end.set_index(snapshot_.applied);
        end.set_bytes(snapshot_.data.size());
        queue_frame(frame);
        snapshot_ = {};
    }

    std::string data_to_store(const pb::ToApplication::Confirm& confirm) const {
        return targets_node(confirm.writes(0).data(), "lie", node_) &&
                       confirm.index() <= last_prepared_index_
                   ? "a lie"
                   : confirm.writes(0).data();
    }

    void prepare(const pb::ToApplication::Prepare& request, pb::FromApplication& response) {
        last_prepared_index_ = request.index();
        if (targets_node(request.writes(0).data(), "die", node_)) {
            print("exiting on purpose at index " + std::to_string(request.index()));
            std::_Exit(9);
        }
        if (targets_node(request.writes(0).data(), "reject", node_) || store_.should_reject()) {
            response.mutable_reject()->set_index(request.index());
            response.mutable_reject()->set_prepare_token(request.prepare_token());
            response.mutable_reject()->set_reason("node " + node_ + " does not want it");
        } else {
            response.mutable_accept()->set_index(request.index());
            response.mutable_accept()->set_prepare_token(request.prepare_token());
        }
    }

    void queue_frame(const pb::ClientFrame& frame) {
        const std::string bytes = frame.SerializeAsString();
        const auto size = uint32_t(bytes.size());
        out_.append(reinterpret_cast<const char*>(&size), 4);
        out_ += bytes;
    }
    bool flush() {
        for (size_t offset = 0; offset < out_.size();) {
            const ssize_t n = ::send(fd_, out_.data() + offset, out_.size() - offset, MSG_NOSIGNAL);
            if (n <= 0) return false;
            offset += size_t(n);
        }
        out_.clear();
        return true;
    }

    const std::string path_, group_, node_;
    Store store_;
    const uint32_t max_pending_;
    struct OutgoingSnapshot {
        uint64_t id = 0, applied = 0;
        std::string data;
        size_t chunk_bytes = 0, window = 0, offset = 0;
    };
    OutgoingSnapshot snapshot_;
    uint64_t last_prepared_index_ = 0;
    int fd_ = -1;
    std::string in_, out_;
};

}  // namespace

int main(int argc, char** argv) {
    if (argc < 5) {
        std::fprintf(stderr, "usage: %s SOCKET GROUP NODE FILE [MAX_PENDING]\n", argv[0]);
        return 64;
    }
    Application(argv, argc).run();
}
