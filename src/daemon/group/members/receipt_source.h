// Reports which applications on this node have processed a write, to each node that is waiting for
// them (rule R29).
#pragma once

#include <functional>
#include <map>

#include "daemon/group/core.h"
#include "daemon/group/driver/application_driver.h"
#include "daemon/group/members/local_members.h"

namespace assent {

class ReceiptSource {
  public:
    using SendFn = std::function<void(NodeId to, const pb::ReceiptReport&)>;

    // The receipts come from `subscribers`, or from `driver` if that is null. The objects must
    // outlive this one.
    ReceiptSource(LocalMembers* subscribers, ApplicationDriver& driver, const Core& core,
                  const ports::Clock& clock, SendFn send)
        : subscribers_(subscribers), driver_(driver), core_(core), clock_(clock),
          send_(std::move(send)) {}

    void handle_query(NodeId from, const pb::ReceiptQuery& query);
    // Returns whether this object has passed `token` to ApplicationDriver::look_up_result().
    static bool owns(Token token) { return token.value & kTokenBit; }
    void handle_result(Token token, const Result<std::string>& result);
    // Must be called every ApplicationDriver::kTickUs.
    void tick();
    // Sends the new receipts. Must be called at the end of each batch.
    void flush();

  private:
    static constexpr uint64_t kTokenBit = uint64_t(1) << 62;
    // The index of the write, the waiting node, and its key.
    using Key = std::tuple<Index, NodeId, uint64_t>;
    struct Query {
        pb::HistoryPoint point;
        int64_t expiry_us = 0;
        // The number of receipts in the last report.
        size_t reported_count = 0;
    };
    bool report_subscribers(const Key& key, Query& query);
    void look_up_results();

    LocalMembers* const subscribers_;
    ApplicationDriver& driver_;
    const Core& core_;
    const ports::Clock& clock_;
    const SendFn send_;
    std::map<Key, Query> queries_;
    // The queries for which the driver is looking up the result.
    std::map<Token, Key> lookups_;
    uint64_t last_lookup_ = 0;
    bool has_new_query_ = false;
};

}  // namespace assent
