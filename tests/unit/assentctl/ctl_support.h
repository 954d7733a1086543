// A fake assentd for the tests of assentctl. It records requests and returns queued replies.
#pragma once

#include <gtest/gtest.h>

#include <deque>
#include <functional>
#include <string>
#include <vector>

#include "programs/assentctl/commands/commands.h"

namespace assent::ctl {

struct FakeDaemon {
    using ReplyHandler = std::function<pb::Reply(const pb::Request&)>;

    void queue_reply(pb::Code code, const std::string& reason = "", uint64_t index = 0,
                     const std::string& result = "") {
        handlers.push_back([=](const pb::Request&) {
            pb::Reply reply;
            reply.set_code(code);
            reply.set_reason(reason);
            reply.set_index(index);
            reply.set_epoch(index ? 3 : 0);
            reply.set_result(result);
            return reply;
        });
    }
    CommandContext make_context(std::function<std::variant<std::string, InputError>()> input = {}) {
        return {[this](const pb::Request& request) { return handle_request(request); }, false,
                std::move(input)};
    }

    std::deque<ReplyHandler> handlers;
    bool repeat_last = false;
    std::vector<pb::Request> requests;

  private:
    pb::Reply handle_request(const pb::Request& request) {
        requests.push_back(request);
        if (handlers.empty()) queue_reply(pb::TIMED_OUT, "the daemon did not answer in time");
        const ReplyHandler handler = handlers.front();
        if (handlers.size() > 1 || !repeat_last) handlers.pop_front();
        return handler(request);
    }
};

}  // namespace assent::ctl
