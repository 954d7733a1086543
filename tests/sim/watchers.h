// Clients that watch the confirmed writes: each is shown every one once and in order, whatever happens to their sessions.
#pragma once

#include <vector>

#include "sessions.h"

namespace assent::sim {

class Watchers {
  public:
    Watchers(World& world, Sessions& sessions, uint32_t watchers);

    void start();
    // With windows in which a long history goes by in no time.
    void hurry();
    uint64_t shown() const { return shown_; }
    // Everybody was shown everything up to there.
    bool all_at(Index upto) const;
    // Returns whether a watcher still waits at an index beyond `end`.
    bool is_any_beyond(Index end) const;
    std::string places() const;  // for a person

  private:
    struct Watcher {
        uint64_t session = 0;
        uint64_t request = 0;
        Index upto;           // everything up to here was shown
        bool placed = false;  // it knows where it began
        pb::HistoryPoint point;
        Index seen_from;
    };

    void watch(size_t w);
    void watch_later(size_t w);
    void shown(size_t w, const pb::Watched& watched);
    void handle_end(Watcher& watcher, const pb::Reply& reply);
    bool has_changed_history(const Watcher& watcher, const pb::HistoryPoint& next);
    std::string wrong(const Watcher& watcher, const pb::Watched& watched) const;

    World& world_;
    Sessions& sessions_;
    std::vector<Watcher> watchers_;
    uint64_t requests_ = 0;
    uint64_t shown_ = 0;
    bool hurried_ = false;
};

}  // namespace assent::sim
