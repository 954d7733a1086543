// The queries for an attached application that have no response yet. They outlive a session.
#pragma once

#include "daemon/group/attached/socket_session.h"

namespace assent::attached {

class QueryTable {
  public:
    struct PendingQuery {
        // The application must have applied this index before it receives the query.
        Index after;
        std::string request;
        bool is_sent = false;
        // The ID under which the query was sent.
        uint64_t id = 0;
        pb::Caller caller{};
        bool is_watch = false;
        // The application has crashed while it was running this watch. The query then waits for
        // this node's next application, because it must not reach another replica.
        bool is_suspect = false;
        // It suffices that the application has received the writes up to `after`.
        bool may_follow_prepare = false;
    };

    void add(Token token, Index after, const std::string& text) { active_[token] = {after, text}; }
    // Returns the queries that the application has not parked.
    std::map<Token, PendingQuery>& active() { return active_; }
    void park(Token token) { parked_.insert(active_.extract(token)); }
    // Returns whether the query existed.
    bool remove(Token token) { return active_.erase(token) || parked_.erase(token); }
    // Marks all queries as unsent, and makes `session`, if any, discard their responses.
    void requeue_sent(SocketSession* session) {
        active_.merge(parked_);
        for (auto& [token, query] : active_) {
            if (std::exchange(query.is_sent, false) && session) session->forget(token);
        }
    }
    // Handles a crash. Unless the application names its running query as `current_id`, any of those
    // that it has received may be the cause, because it batches its responses. A watch gets a
    // second attempt on this node, because the application may have been killed for another reason.
    void interrupt_running(std::optional<uint64_t> current_id) {
        active_.merge(parked_);
        for (auto it = active_.begin(); it != active_.end();) {
            auto& [token, query] = *it++;
            if (!query.is_sent || query.id != current_id.value_or(query.id)) continue;
            if (query.is_watch && !std::exchange(query.is_suspect, true)) continue;
            interrupted_.push_back(token);
            active_.erase(interrupted_.back());
        }
    }
    std::vector<Token> take_interrupted() { return std::exchange(interrupted_, {}); }
    // `stalled_id` is the query that an unhealthy application names, if it names its queries.
    bool is_running(Token token, std::optional<uint64_t> stalled_id) const {
        if (parked_.contains(token)) return parked_.at(token).id == stalled_id;
        if (!active_.contains(token)) return std::ranges::contains(interrupted_, token);
        const PendingQuery& query = active_.at(token);
        if (query.is_suspect) return true;
        if (query.is_sent && query.is_watch && stalled_id) return query.id == stalled_id;
        return query.is_sent;
    }

  private:
    // The parked queries are separate, because they can be many.
    std::map<Token, PendingQuery> active_, parked_;
    std::vector<Token> interrupted_;
};

}  // namespace assent::attached
