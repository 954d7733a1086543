#include "client/libassent/store_requests.h"

#include <bitset>
#include <memory>

#include "client/libassent/claims.h"
#include "client/libassent/watch_position.h"

namespace assent::lib {

namespace {

constexpr size_t kMaxScanBytes = 256 << 20;
constexpr int kMaxScanAttempts = 10;

void fail_reply(pb::Reply& reply, pb::Code code, const char* reason) {
    reply.set_code(code);
    reply.set_reason(reason);
    reply.clear_result();
}

void reject_foreign_answer(pb::Reply& reply) {
    fail_reply(reply, pb::BAD_REQUEST,
               "cannot decode the answer. Check that the group is a key-value store");
}

Exchange translate_reply(std::function<void(pb::Reply&)> translate) {
    return [translate = std::move(translate)](ClientRequests& requests, pb::Request&& request,
                                              Time deadline, ClientRequests::CompletionFn done) {
        requests.submit(std::move(request), deadline,
                        [translate, done = std::move(done)](pb::Reply&& reply) {
                            if (reply.code() == pb::DONE) translate(reply);
                            done(std::move(reply));
                        });
    };
}

// A single get has its own query, which a follower can answer.
StoreRequest make_get_request(const std::string& key) {
    pb::KvQuery query;
    query.mutable_get()->set_key(key);
    const auto translate = [key](pb::Reply& reply) {
        pb::KvAnswer answer;
        if (!answer.ParseFromString(reply.result())) return reject_foreign_answer(reply);
        pb::KvResult result;
        pb::KvItem& item = *result.add_items();
        item.set_key(key);
        item.set_version(answer.version());
        if (answer.status() == pb::KV_OK) item.set_value(std::move(*answer.mutable_value()));
        reply.set_result(result.SerializeAsString());
    };
    return {make_query_request(query).request, translate_reply(translate)};
}

pb::Request make_page_request(const pb::KvScan& page) {
    pb::KvQuery query;
    *query.mutable_scan() = page;
    pb::Request request = make_query_request(query).request;
    request.mutable_read()->set_wants_point(true);
    return request;
}

// Collects the pages of one scan. Its pending request keeps it alive.
class PagedScan : public std::enable_shared_from_this<PagedScan> {
  public:
    PagedScan(ClientRequests& requests, const pb::KvScan& scan, Clock::duration page_timeout,
              ClientRequests::CompletionFn done)
        : requests_(requests), first_page_(scan), page_timeout_(page_timeout),
          done_(std::move(done)) {}

    void start() {
        ++attempt_count_;
        result_.clear();
        page_ = first_page_;
        request_page();
    }

  private:
    void request_page() {
        requests_.submit(make_page_request(page_), Clock::now() + page_timeout_,
                         [self = shared_from_this()](pb::Reply&& reply) {
                             if (reply.code() != pb::DONE || self->handle_page(reply))
                                 self->done_(std::move(reply));
                         });
    }

    // Returns true if the scan has ended, and `reply` has become its reply.
    bool handle_page(pb::Reply& reply) {
        pb::KvAnswer answer;
        if (!answer.ParseFromString(reply.result())) {
            reject_foreign_answer(reply);
        } else if (answer.status() == pb::KV_SCAN_EXPIRED && attempt_count_ < kMaxScanAttempts) {
            start();
            return false;
        } else if (answer.status() == pb::KV_SCAN_EXPIRED) {
            fail_reply(reply, pb::BUSY,
                       "the scan was interrupted 10 times, because the master changed or too many "
                       "scans were running");
        } else if (result_.size() + reply.result().size() > kMaxScanBytes) {
            fail_reply(reply, pb::BAD_REQUEST,
                       "the result of the scan exceeds 256 MiB. Use a longer prefix or a limit");
        } else {
            return add_page(answer, reply);
        }
        return true;
    }

    // The concatenation of encoded messages is an encoded message with the entries of all of them.
    bool add_page(const pb::KvAnswer& answer, pb::Reply& reply) {
        if (result_.empty()) position_ = WatchPosition::after_read(answer.index(), reply.point());
        result_ += reply.result();
        if (answer.scan() && !answer.entries().empty()) {
            page_.set_scan(answer.scan());
            page_.set_start_after(answer.entries().rbegin()->key());
            if (page_.limit()) page_.set_limit(page_.limit() - uint32_t(answer.entries_size()));
            request_page();
            return false;
        }
        pb::KvAnswer trailer;
        trailer.set_position(position_.to_text());
        trailer.AppendToString(&result_);
        reply.set_result(std::move(result_));
        reply.set_index(answer.index());
        return true;
    }

    ClientRequests& requests_;
    const pb::KvScan first_page_;
    const Clock::duration page_timeout_;
    const ClientRequests::CompletionFn done_;
    int attempt_count_ = 0;
    pb::KvScan page_;
    std::string result_;
    WatchPosition position_;
};

}  // namespace

StoreRequest make_query_request(const pb::KvQuery& query) {
    pb::Request request;
    request.mutable_read()->set_query(query.SerializeAsString());
    request.set_format(pb::Request::KEY_VALUE);
    return {std::move(request)};
}

StoreRequest make_txn_request(pb::KvTxn txn) {
    pb::KvWrite write;
    if (pb::KvOp& op = *txn.mutable_ops(0); txn.ops_size() == 1) {
        if (op.kind() == pb::KvOp::GET_VERSION) return make_get_request(op.key());
        if (op.kind() == pb::KvOp::DELETE) write.mutable_del()->set_key(op.key());
        if (op.kind() == pb::KvOp::PUT && !op.lease()) {
            write.mutable_put()->set_key(op.key());
            write.mutable_put()->set_value(std::move(*op.mutable_value()));
        }
        if (write.op_case()) return {make_write_request(write.SerializeAsString())};
    }
    bool has_changes = false;
    // Indexed like KvResult.failed_operation.
    std::bitset<129> compares_lock;
    size_t number = 0;
    for (const pb::KvOp& op : txn.ops()) {
        has_changes = has_changes || op.kind() >= pb::KvOp::PUT;
        compares_lock.set(++number, op.kind() == pb::KvOp::IF_HELD);
    }
    const auto translate = [compares_lock](pb::Reply& reply) {
        set_error_from_txn_result(reply);
        pb::KvResult result;
        if (reply.code() != pb::COMPARE_FAILED || !result.ParseFromString(reply.result())) return;
        const uint32_t failed = result.failed_operation();
        if (failed >= compares_lock.size() || !compares_lock[failed]) return;
        reply.set_cause(ASSENT_CAUSE_LEASE_ENDED);
        reply.set_reason("the lock in operation " + std::to_string(failed) + " is no longer held");
    };
    if (has_changes) {
        *write.mutable_txn() = std::move(txn);
        return {make_write_request(write.SerializeAsString()), translate_reply(translate)};
    }
    pb::KvQuery query;
    *query.mutable_txn() = std::move(txn);
    return {make_query_request(query).request, translate_reply(translate)};
}

StoreRequest make_scan_request(pb::KvScan scan) {
    scan.set_scan(0);
    return {make_page_request(scan), [scan](ClientRequests& requests, pb::Request&&, Time deadline,
                                            ClientRequests::CompletionFn done) {
                std::make_shared<PagedScan>(requests, scan, deadline - Clock::now(),
                                            std::move(done))
                    ->start();
            }};
}

}  // namespace assent::lib
