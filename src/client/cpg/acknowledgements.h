// The events of one CPG handle that have been dispatched but not acknowledged. The program can
// finish them in any order, but assentd learns of them in order, because a position covers all
// earlier events. All methods are thread-safe.
#pragma once

#include <assent/runtime.h>

#include <deque>
#include <map>
#include <mutex>
#include <string>

namespace assent::cpg {

class Acknowledgements {
  public:
    struct Event {
        // The ID of the member that has received the event.
        uint64_t member = 0;
        uint64_t index = 0;
        uint64_t fencing_number = 0;
    };

    // Selects the current membership. Both values are 0 if there is none.
    void set_member(assent_handle_t handle, uint64_t member);
    // Adds an event whose callback is about to run, and returns its token, which is never 0.
    uint64_t add(const Event& event);
    // Marks an event as processed. Returns false if `token` is unknown or already finished.
    bool finish(uint64_t token, std::string_view result = {});
    // Acknowledges the events that precede the first unfinished one.
    void send();

  private:
    struct Entry {
        Event event;
        bool is_finished = false;
        std::string result{};
    };

    std::mutex mutex_;
    assent_handle_t handle_ = 0;
    uint64_t member_ = 0;
    // The daemon's window bounds the entries of each membership.
    std::deque<Entry> entries_;
    uint64_t first_token_ = 1;
    // The results of an earlier membership by fencing number, which a redelivery can still return.
    std::map<uint64_t, std::string> unsent_results_;
};

}  // namespace assent::cpg
