#include "programs/etcd/migration.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <set>

#include "base/clock.h"
#include "base/failure.h"
#include "proto/etcd_store.pb.h"

namespace assent::etcd {
namespace {

constexpr char kRangePath[] = "/etcdserverpb.KV/Range";
constexpr char kTxnPath[] = "/etcdserverpb.KV/Txn";
constexpr char kGrantPath[] = "/etcdserverpb.Lease/LeaseGrant";
constexpr char kLeasesPath[] = "/etcdserverpb.Lease/LeaseLeases";
constexpr char kTimeToLivePath[] = "/etcdserverpb.Lease/LeaseTimeToLive";
constexpr char kApplyPath[] = "/assent.etcd.Admin/Apply";

// A page of maximum-size values must fit within the client's limit of 1 GiB. Small pages are slow,
// however, because etcd counts all remaining keys for every page.
constexpr int64_t kKeysPerPage = 500;
constexpr size_t kMaxBatchBytes = 1 << 20;
// An upper bound for the tags and lengths that enclose one key in a request.
constexpr size_t kBytesPerBatchEntry = 16;
// The default of etcd's --max-txn-ops.
constexpr size_t kMaxTxnOperations = 128;
constexpr int64_t kProgressIntervalUs = 1'000'000;

using KeyBatch = std::vector<pb::KeyValue>;

class ProgressReporter {
  public:
    void set_text(std::string text) { text_ = std::move(text); }
    // Returns a function that prints the text if it is due. It must not outlive this object.
    std::function<void()> make_callback() {
        return [this] {
            if (raw_now_us() < due_us_) return;
            due_us_ = raw_now_us() + kProgressIntervalUs;
            std::fputs(fmt::format("assent-etcd: {}\n", text_).c_str(), stderr);
        };
    }

  private:
    std::string text_ = "connecting";
    int64_t due_us_ = raw_now_us() + kProgressIntervalUs;
};

pb::RangeRequest make_request_for_all_keys() {
    pb::RangeRequest request;
    request.set_key(std::string(1, '\0'));
    request.set_range_end(std::string(1, '\0'));
    return request;
}

pb::RangeResponse count_keys(GrpcClient& client) {
    pb::RangeRequest request = make_request_for_all_keys();
    request.set_count_only(true);
    return client.call<pb::RangeResponse>(kRangePath, request);
}

// Returns the new revision.
int64_t request_revision_bump(GrpcClient& client, int64_t minimum, bool follows_clock) {
    pb::Command command;
    command.mutable_bump_revision()->set_minimum(minimum);
    command.mutable_bump_revision()->set_follows_clock(follows_clock);
    return client.call<pb::HeaderResponse>(kApplyPath, command).header().revision();
}

// Copies the revision that the source has when the object is constructed.
class StoreCopy {
  public:
    using WriteBatch = std::function<void(KeyBatch&)>;

    StoreCopy(const ConnectionOptions& source, const ConnectionOptions& target, bool force)
        : force_(force), source_(source, progress_.make_callback()),
          target_(target, progress_.make_callback()) {
        progress_.set_text("counting the keys");
        const pb::RangeResponse in_source = count_keys(source_);
        const pb::RangeResponse in_target = count_keys(target_);
        if (in_target.count() > 0 && !force_)
            throw Failure(
                fmt::format("{} is not empty: it contains {} keys; delete them, or use "
                            "--force to overwrite those that also exist in the source",
                            target_.url(), in_target.count()));
        revision_ = in_source.header().revision();
        total_keys_ = in_source.count();
    }

    GrpcClient& target() { return target_; }

    // Passes all keys to `write` in batches that have at most `max_keys` keys and, unless they
    // contain a single key, at most kMaxBatchBytes. Each lease is granted just before its first
    // key is written, so that as little as possible of its time passes during the copy.
    void copy(size_t max_keys, const WriteBatch& write) {
        pb::RangeRequest request = make_request_for_all_keys();
        request.set_revision(revision_);
        request.set_limit(kKeysPerPage);
        for (bool has_more = true; has_more;) {
            progress_.set_text(fmt::format("copied {} of {} keys", copied_keys_, total_keys_));
            auto page = source_.call<pb::RangeResponse>(kRangePath, request);
            has_more = page.more() && !page.kvs().empty();
            if (has_more) request.set_key(page.kvs().rbegin()->key() + '\0');
            copy_page(page, max_keys, write);
        }
        progress_.set_text("copying the leases that have no keys");
        const auto listed = source_.call<pb::LeaseLeasesResponse>(kLeasesPath, pb::Empty());
        for (const pb::LeaseId& lease : listed.leases()) copy_lease(lease.id());
    }

    // Returns the source's current revision.
    int64_t read_source_revision() { return count_keys(source_).header().revision(); }

    // Fails or warns if the source has changed, and otherwise prints a summary.
    void finish(int64_t source_revision) {
        if (source_revision != revision_) {
            const std::string problem = fmt::format(
                "the revision of {} changed from {} to {} during the copy, and the copy lacks "
                "those changes",
                source_.url(), revision_, source_revision);
            if (!force_)
                throw Failure(problem +
                              "; stop all clients, wait until their leases have expired, delete "
                              "the target's keys and try again, or use --force");
            fmt::print(stderr, "assent-etcd: warning: {}\n", problem);
        }
        fmt::print("Copied {} keys and {} leases of revision {} from {} to {}.\n", copied_keys_,
                   granted_leases_.size(), revision_, source_.url(), target_.url());
        if (skipped_keys_ > 0)
            fmt::print("Skipped {} keys whose leases ended during the copy.\n", skipped_keys_);
    }

  private:
    void copy_page(pb::RangeResponse& page, size_t max_keys, const WriteBatch& write) {
        KeyBatch batch;
        size_t batch_bytes = 0;
        const auto flush = [&] {
            const size_t count = batch.size();
            if (count > 0) write(batch);
            copied_keys_ += count;
            batch.clear();
            batch_bytes = 0;
        };
        for (pb::KeyValue& kv : *page.mutable_kvs()) {
            const size_t bytes = kv.ByteSizeLong() + kBytesPerBatchEntry;
            if (batch.size() == max_keys || batch_bytes + bytes > kMaxBatchBytes) flush();
            if (kv.lease() != 0 && !copy_lease(kv.lease())) {
                ++skipped_keys_;
                continue;
            }
            batch_bytes += bytes;
            batch.push_back(std::move(kv));
        }
        flush();
    }

    // Grants the lease in the target, once. Returns false if it has ended in the source.
    bool copy_lease(int64_t id) {
        if (granted_leases_.contains(id)) return true;
        pb::LeaseTimeToLiveRequest query;
        query.set_id(id);
        const auto lease = source_.call<pb::LeaseTimeToLiveResponse>(kTimeToLivePath, query);
        if (lease.grantedttl() <= 0) return false;
        pb::LeaseGrantRequest grant;
        grant.set_id(id);
        grant.set_ttl(lease.grantedttl());
        pb::LeaseResponse response;
        // The lease may remain from an earlier attempt.
        if (const Status status = target_.try_call(kGrantPath, grant, response);
            status.message != "etcdserver: lease already exists")
            target_.require_ok(kGrantPath, status);
        granted_leases_.insert(id);
        return true;
    }

    const bool force_;
    ProgressReporter progress_;
    GrpcClient source_;
    GrpcClient target_;
    int64_t revision_ = 0;
    int64_t total_keys_ = 0;
    size_t copied_keys_ = 0;
    size_t skipped_keys_ = 0;
    std::set<int64_t> granted_leases_;
};

}  // namespace

void import_from_etcd(const ConnectionOptions& etcd, const ConnectionOptions& local, bool force) {
    StoreCopy copy(etcd, local, force);
    copy.copy(kKeysPerPage, [&copy](KeyBatch& batch) {
        pb::Command command;
        for (pb::KeyValue& kv : batch) *command.mutable_import_keys()->add_kvs() = std::move(kv);
        copy.target().call<pb::HeaderResponse>(kApplyPath, command);
    });
    const int64_t source_revision = copy.read_source_revision();
    const int64_t revision = request_revision_bump(copy.target(), source_revision + 1, false);
    copy.finish(source_revision);
    fmt::print("The revision is now {}.\n", revision);
    if (!etcd.user.empty() || !etcd.certificate.empty())
        fmt::print(
            "Users and roles were not copied, because etcd does not reveal password hashes.\n");
}

void export_to_etcd(const ConnectionOptions& etcd, const ConnectionOptions& local, bool force) {
    StoreCopy copy(local, etcd, force);
    copy.copy(kMaxTxnOperations, [&copy](KeyBatch& batch) {
        pb::TxnRequest txn;
        for (pb::KeyValue& kv : batch) {
            pb::PutRequest& put = *txn.add_success()->mutable_request_put();
            put.set_key(std::move(*kv.mutable_key()));
            put.set_value(std::move(*kv.mutable_value()));
            put.set_lease(kv.lease());
        }
        copy.target().call<pb::TxnResponse>(kTxnPath, txn);
    });
    const int64_t source_revision = copy.read_source_revision();
    copy.finish(source_revision);
    fmt::print(
        "etcd has assigned new revisions, which may be lower than those that clients remember.\n"
        "Restart all clients, or save a snapshot of etcd and restore it on each member with:\n"
        "    etcdutl snapshot restore FILE --bump-revision {} --mark-compacted\n",
        source_revision);
}

void bump_revision(const ConnectionOptions& local, int64_t minimum) {
    ProgressReporter progress;
    GrpcClient client(local, progress.make_callback());
    progress.set_text("waiting for the new revision");
    fmt::print("The revision is now {}.\n", request_revision_bump(client, minimum, true));
}

}  // namespace assent::etcd
