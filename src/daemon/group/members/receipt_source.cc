#include "daemon/group/members/receipt_source.h"

#include "daemon/group/history.h"

namespace assent {

namespace {

// The waiting node repeats its query several times within this time.
constexpr int64_t kReceiptQueryLifetimeUs = 2'000'000;
constexpr size_t kMaxReceiptQueries = 65'536;
// The maximum total size of the results in one report.
constexpr size_t kMaxReportedResultBytes = 1 << 20;

}  // namespace

// A repeated query is answered again, because a report may have been lost.
void ReceiptSource::handle_query(NodeId from, const pb::ReceiptQuery& query) {
    const Key key(Index(query.point().index()), from, query.key());
    if (queries_.size() + lookups_.size() >= kMaxReceiptQueries && !queries_.contains(key)) return;
    queries_[key] = {query.point(), clock_.raw_us() + kReceiptQueryLifetimeUs};
    has_new_query_ = true;
    if (!subscribers_) driver_.request_apply(Index(query.point().index()));
}

void ReceiptSource::tick() {
    std::erase_if(queries_, [now_us = clock_.raw_us()](const auto& item) {
        return now_us >= item.second.expiry_us;
    });
}

void ReceiptSource::flush() {
    if (!subscribers_) return look_up_results();
    const bool has_progress = subscribers_->test_and_clear_progress();
    if (!std::exchange(has_new_query_, false) && !has_progress) return;
    const auto end = queries_.lower_bound({next(subscribers_->last_acknowledged()), NodeId(), 0});
    for (auto it = queries_.begin(); it != end;)
        it = report_subscribers(it->first, it->second) ? queries_.erase(it) : std::next(it);
}

// Returns whether no further receipt is expected. The node of a subscriber that joins later to
// receive the write repeats its query.
bool ReceiptSource::report_subscribers(const Key& key, Query& query) {
    const auto& [index, node, wait] = key;
    if (!ledger_contains(core_, query.point)) return false;
    std::vector<pb::Receipt> receipts = subscribers_->list_receipts(index);
    if (receipts.size() == query.reported_count) return false;
    query.reported_count = receipts.size();
    pb::ReceiptReport report;
    report.set_key(wait);
    size_t bytes = 0;
    for (pb::Receipt& receipt : receipts) {
        if ((bytes += receipt.result().size()) > kMaxReportedResultBytes) {
            receipt.clear_result();
            receipt.set_no_result(true);
        }
        *report.add_receipts() = std::move(receipt);
    }
    send_(node, report);
    return subscribers_->have_all_acknowledged(index);
}

// A state that is invalid or belongs to another history has not applied the write.
void ReceiptSource::look_up_results() {
    if (queries_.empty() || std::get<Index>(queries_.begin()->first) > core_.applied() ||
        !driver_.check_state())
        return;
    while (!queries_.empty() && std::get<Index>(queries_.begin()->first) <= core_.applied()) {
        const auto query = queries_.extract(queries_.begin());
        const Index index = std::get<Index>(query.key());
        if (!ledger_contains(core_, query.mapped().point) || is_skipped(core_, {index})) continue;
        const Token token(kTokenBit | ++last_lookup_);
        lookups_[token] = query.key();
        driver_.look_up_result(token, index);
    }
    driver_.flush();
}

void ReceiptSource::handle_result(Token token, const Result<std::string>& result) {
    const auto lookup = lookups_.extract(token);
    if (!lookup) return;
    const auto& [index, node, wait] = lookup.mapped();
    pb::ReceiptReport report;
    report.set_key(wait);
    pb::Receipt& receipt = *report.add_receipts();
    if (result && result->size() <= kMaxReportedResultBytes) {
        receipt.set_result(*result);
    } else {
        receipt.set_no_result(true);
    }
    send_(node, report);
}

}  // namespace assent
