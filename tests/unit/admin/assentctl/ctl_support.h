// A fake assentd for the tests of assentctl. It records requests and returns queued replies.
#pragma once

#include <gtest/gtest.h>

#include <deque>
#include <functional>
#include <string>
#include <vector>

#include "admin/assentctl/program.h"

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
    void queue_json(const std::string& json) {
        handlers.push_back([json](const pb::Request&) {
            pb::Reply reply;
            reply.set_json(json);
            return reply;
        });
    }
    Context make_context() {
        Context context;
        context.session.fake_daemon = [this](const auto& request) {
            return handle_request(request);
        };
        context.read_input = [this] { return input; };
        context.emit = [this](const std::string& text) { return emitted += text, true; };
        return context;
    }
    Printout run(std::vector<std::string> words) {
        Context context = make_context();
        return run_command_line(std::move(words), context);
    }

    // The command's standard input, and what it has printed before it returned.
    std::string input, emitted;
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
