// Watching confirmed writes, over as many sessions as it takes: each index is shown once.
#pragma once

#include <map>

#include "lib/events.h"
#include "lib/client_requests.h"

namespace assent::lib {

class Subscriptions {
  public:
    Subscriptions(Reactor& reactor, DaemonSession& session, ClientRequests& requests, Events& events)
        : reactor_(reactor), session_(session), requests_(requests), events_(events) {}

    // 0: there are too many.
    uint64_t add(uint64_t from, assent_watch_fn_t fn, void* user);
    bool remove(uint64_t watch);
    bool empty() const { return table_.empty(); }

    void on_up(const pb::HelloReply& hello);
    void on_down(bool for_good);  // as of Requests
    void on_watched(const pb::Watched& watched);
    // False: it is no watch's request.
    bool on_reply(const pb::Reply& reply, Time now);
    void tick(Time now);
    Time next_tick() const;

  private:
    struct Watch {
        uint64_t from = 0;     // next index wanted; 0: from now on
        uint64_t request = 0;  // under way in this session; 0: none
        bool asked = false;    // in a session before
        // The newest point in history that the daemon has reported; empty if there is none yet.
        pb::HistoryPoint point;
        Time retry = kNever;
        assent_watch_fn_t fn = nullptr;
        void* user = nullptr;
    };
    using Table = std::map<uint64_t, Watch>;

    void ask(Watch& watch);
    Table::iterator find_request(uint64_t request);
    void show(uint64_t id, const Watch& watch, const pb::WatchedWrite& write);
    void show_upto(uint64_t id, const Watch& watch, uint64_t upto);
    void show_end(uint64_t id, const Watch& watch, const pb::Reply& reply);

    Reactor& reactor_;
    DaemonSession& session_;
    ClientRequests& requests_;
    Events& events_;
    Table table_;
    std::pair<uint64_t, uint64_t> cluster_;  // whose indexes `from` are
    uint64_t last_ = 0;
};

}  // namespace assent::lib
