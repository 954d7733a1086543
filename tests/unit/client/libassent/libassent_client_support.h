// A fixture that connects libassent's client role to a scripted daemon.
#pragma once

#include <deque>
#include <functional>
#include <string>

#include "libassent_support.h"

namespace assent::test {

// A copy of a reply that remains valid after the callback returns.
struct RecordedReply {
    assent_outcome_t outcome;
    cs_error_t error;
    int code;
    uint64_t index;
    assent_write_id_t id;
    std::string data, reason;
};

// A reply callback that appends the reply to the deque that `user` points to.
inline void record_reply(assent_handle_t, const assent_reply_t* r, void* user) {
    static_cast<std::deque<RecordedReply>*>(user)->push_back(
        {r->outcome, r->error, r->exit_code, r->index, r->id,
         std::string(static_cast<const char*>(r->data ? r->data : ""), r->length), r->reason});
}

class LibassentClient : public ::testing::Test {
  protected:
    void SetUp() override { daemon.start(); }
    void TearDown() override {
        if (!handle) return;
        EXPECT_EQ(assent_finalize(handle), CS_OK);
    }
    void open(std::function<void(assent_model_v1_data_t&)> change = nullptr) {
        const std::string path = daemon.path();
        assent_model_v1_data_t m = model_for(path);
        m.group = "jobs";
        if (change) change(m);
        ASSERT_EQ(assent_model_initialize(&handle, ASSENT_MODEL_V1, &m, this), CS_OK)
            << assent_error_detail();
    }
    void write(const std::string& data, uint32_t timeout_ms = 20'000) {
        ASSERT_EQ(assent_write(handle, data.data(), data.size(), timeout_ms, record_reply, &got),
                  CS_OK)
            << assent_error_detail();
    }
    RecordedReply next() {
        dispatch_until(handle, [&] { return !got.empty(); });
        if (got.empty()) return {};
        const RecordedReply g = got.front();
        got.pop_front();
        return g;
    }
    assent_state_t state() {
        assent_state_t s{};
        s.size = sizeof s;
        EXPECT_EQ(assent_state_get(handle, &s), CS_OK);
        return s;
    }

    ScriptedDaemon daemon;
    assent_handle_t handle = 0;
    std::deque<RecordedReply> got;
};

}  // namespace assent::test
