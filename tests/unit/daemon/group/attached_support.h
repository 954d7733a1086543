// The shared fixture for tests of attached applications: a fake group that records notifications,
// and a fake application that the test controls.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <variant>

#include "daemon/group/attached/attached_driver.h"
#include "fake_environment.h"
#include "tests/support/application_runs.h"

namespace assent::test {

using attached::AttachedDriver;

// A fake attached process that records the messages it receives.
struct FakeApplication {
    uint64_t session = 0;
    std::vector<pb::ToApplication> messages;
    // The last Validity message, if there was one.
    std::optional<bool> is_valid;
    size_t queued_bytes = 0;
    // The reason why the driver closed the session, or empty if it is open.
    std::string detached;
    pb::Code detach_code = pb::DONE;

    // Returns and clears the received messages as strings, such as "prepare 3" or "confirm 4 write
    // 4". Pings and role notifications are omitted.
    std::vector<std::string> take_messages() {
        std::vector<std::string> out;
        for (const pb::ToApplication& m : std::exchange(messages, {})) {
            for (const pb::ToApplication& part : split_run(m))
                if (std::string w = describe_message(part); !w.empty()) out.push_back(std::move(w));
        }
        return out;
    }

    // The ID of the latest prepare request for each index.
    std::map<uint64_t, uint64_t> prepare_ids;

  private:
    std::string describe_message(const pb::ToApplication& m) {
        const auto n = [](uint64_t i) { return std::to_string(i); };
        switch (m.what_case()) {
            case pb::ToApplication::kPrepare:
                prepare_ids[m.prepare().index()] = m.prepare().prepare_token();
                return (m.prepare().promised() ? "promised " : "prepare ") + n(m.prepare().index());
            case pb::ToApplication::kConfirm:
                if (m.confirm().prepared_count())
                    return "confirm prepared " + n(m.confirm().index());
                return "confirm " + n(m.confirm().index()) + " " + m.confirm().writes(0).data();
            case pb::ToApplication::kCancel:
                return "cancel " + n(m.cancel().index()) + " " + m.cancel().reason();
            case pb::ToApplication::kWithdraw: return "withdraw " + n(m.withdraw().from());
            case pb::ToApplication::kQuery:
                return "query " + n(m.query().id()) + " " + m.query().data();
            case pb::ToApplication::kJoined: return "joined";
            case pb::ToApplication::kSnapshotSave: return "save " + n(m.snapshot_save().id());
            case pb::ToApplication::kSnapshotLoad: return "load " + n(m.snapshot_load().index());
            case pb::ToApplication::kSnapshotChunk: return "chunk " + m.snapshot_chunk().data();
            case pb::ToApplication::kSnapshotEnd: return "end " + n(m.snapshot_end().code());
            case pb::ToApplication::kSnapshotAck: return "taken " + n(m.snapshot_ack().bytes());
            case pb::ToApplication::kSnapshotAbort: return "abort";
            case pb::ToApplication::kDigest: return "digest " + n(m.digest().index());
            default: return {};
        }
    }
};

using Strings = std::vector<std::string>;

class AttachedTest : public testing::Test, public FakeEnvironment, public DriverCallbacks {
  protected:
    static constexpr int64_t kHungUs = 1'000'000;

    FakeEnvironment& environment_ = *this;
    attached::AttachedOptions options_;
    std::unique_ptr<AttachedDriver> driver_;
    std::map<uint64_t, FakeApplication> apps_;
    uint64_t last_session_ = 0;

    // The notifications that the core and the group have received.
    std::vector<Index> accepted_;
    std::vector<Rejection> rejected_;
    Index applied_;
    std::vector<Index> attached_;
    std::vector<AppliedResult> results_;
    Index reported_upto_;
    // The query responses by token.
    std::map<uint64_t, std::string> responses_;
    // The applied index of each query response, by token.
    std::map<uint64_t, Index> response_indexes_;
    bool healthy_ = true;
    std::map<uint64_t, uint64_t> digests_;  // by index
    int replaced_ = 0;
    std::vector<pb::ServerFrame> to_client_;
    std::vector<pb::Reply> replies_;

    void SetUp() override {
        options_.name = "jobs";
        options_.hang_timeout_us = kHungUs;
        open();
    }
    void open() {
        reset_cache();
        driver_ = std::make_unique<AttachedDriver>(options_, cache(), ports(), *this, *this);
    }

    void run(Event&& event) override { record_event(event); }
    void on_applied(Index upto, const std::vector<AppliedResult>& results) override {
        reported_upto_ = upto;
        results_.insert(results_.end(), results.begin(), results.end());
    }
    void on_query_response(Token token, const Result<std::string>& response,
                           Index applied) override {
        responses_[token.value] = response ? *response : "error: " + response.error();
        response_indexes_[token.value] = applied;
    }
    void on_query_interrupted(Token token) override { responses_[token.value] = "interrupted"; }
    void on_digest(Index index, uint64_t value) override { digests_[index.value] = value; }
    void on_store_replaced() override { ++replaced_; }
    using FakeEnvironment::send;
    void reply(uint64_t, const pb::Reply& r) override { replies_.push_back(r); }
    void send(uint64_t, uint64_t, const pb::ServerFrame& f) override { to_client_.push_back(f); }
    void send(uint64_t session, pb::ToApplication&& m) override {
        if (m.has_validity()) return void(apps_[session].is_valid = m.validity().valid());
        apps_[session].messages.push_back(std::move(m));
    }
    size_t queued_bytes(uint64_t session) const override { return apps_.at(session).queued_bytes; }
    void close(uint64_t session, pb::Code code, const std::string& reason) override {
        apps_[session].detached = reason;
        apps_[session].detach_code = code;
    }

    void record_event(const Event& e) {
        if (const auto* o = std::get_if<event::PrepareResults>(&e)) {
            accepted_.insert(accepted_.end(), o->accepted.begin(), o->accepted.end());
            rejected_.insert(rejected_.end(), o->rejected.begin(), o->rejected.end());
        } else if (const auto* a = std::get_if<event::Applied>(&e)) {
            EXPECT_LE(a->index, environment_.delivered.confirm)
                << "the applied index must not exceed the decided index";
            applied_ = a->index;
        } else if (const auto* n = std::get_if<event::ApplicationAttached>(&e)) {
            EXPECT_LE(n->applied, environment_.delivered.confirm);
            attached_.push_back(n->applied);
            applied_ = n->applied;
        } else if (const auto* h = std::get_if<event::ApplicationStateChanged>(&e)) {
            healthy_ = can_accept_writes(h->state);
        }
    }
    static pb::Attach store(uint64_t applied, const ClusterId& cluster = {1, 2}) {
        pb::Attach a;
        a.set_group("jobs");
        a.set_applied(applied);
        a.set_durable(applied);
        if (applied) {
            a.set_cluster_high(cluster.high);
            a.set_cluster_low(cluster.low);
        }
        return a;
    }
    AttachingProcess make_process(pid_t pid) {
        return {++last_session_, pid, "app " + std::to_string(pid)};
    }

    pb::AttachReply try_attach(const pb::Attach& attach, const AttachingProcess& process) {
        apps_[process.session].session = process.session;
        pb::AttachReply reply;
        driver_->attach(process, attach, reply);
        if (reply.code() == pb::DONE) driver_->activate(process.session);
        driver_->flush();
        return reply;
    }
    FakeApplication& attach(const pb::Attach& attach, pid_t pid = 100) {
        const AttachingProcess process = make_process(pid);
        const pb::AttachReply reply = try_attach(attach, process);
        EXPECT_EQ(reply.code(), pb::DONE) << reply.reason();
        return apps_[process.session];
    }
    FakeApplication& attach(uint64_t applied, pid_t pid = 100) {
        return attach(store(applied), pid);
    }
    void crash(FakeApplication& app) {
        driver_->handle_session_closed(app.session);
        driver_->flush();
    }

    // ---- Actions of the core

    void prepare(std::vector<EntryPtr> entries) {
        driver_->prepare(std::move(entries));
        driver_->flush();
    }
    void append(const EntryPtr& e) {
        ASSERT_EQ(e->index.value, environment_.ledger.size() + 1);
        environment_.ledger.push_back(e);
    }
    void decide(uint64_t upto) {
        driver_->on_decided(environment_.decide(upto));
        driver_->flush();
    }

    // ---- Actions of the application

    void send_from(const FakeApplication& app, const pb::FromApplication& m) {
        driver_->handle_message(app.session, m);
        driver_->flush();
    }
    static pb::FromApplication make_accept(const FakeApplication& app, uint64_t index,
                                           uint64_t request_id = 0) {
        pb::FromApplication m;
        m.mutable_accept()->set_index(index);
        m.mutable_accept()->set_prepare_token(request_id ? request_id : app.prepare_ids.at(index));
        return m;
    }
    void accept(const FakeApplication& app, uint64_t index, uint64_t request_id = 0) {
        send_from(app, make_accept(app, index, request_id));
    }
    void reject(const FakeApplication& app, uint64_t index, const std::string& reason) {
        pb::FromApplication m;
        m.mutable_reject()->set_index(index);
        m.mutable_reject()->set_prepare_token(app.prepare_ids.at(index));
        m.mutable_reject()->set_reason(reason);
        send_from(app, m);
    }
    void send_applied(const FakeApplication& app, uint64_t index, uint64_t durable,
                      const std::string& result = "") {
        pb::FromApplication m;
        m.mutable_applied()->set_index(index);
        m.mutable_applied()->set_durable(durable);
        add_result(m).set_data(result);
        send_from(app, m);
    }
    void pong(const FakeApplication& app, uint64_t id) {
        pb::FromApplication m;
        m.mutable_pong()->set_id(id);
        send_from(app, m);
    }
    void send_response(const FakeApplication& app, uint64_t id, const std::string& data) {
        pb::FromApplication m;
        m.mutable_answer()->set_id(id);
        m.mutable_answer()->set_data(data);
        send_from(app, m);
    }
    void digest(const FakeApplication& app, uint64_t index, uint64_t value) {
        pb::FromApplication m;
        m.mutable_digest()->set_index(index);
        m.mutable_digest()->set_value(value);
        send_from(app, m);
    }
    static std::vector<uint64_t> numbers(const std::vector<Index>& indexes) {
        std::vector<uint64_t> out;
        for (Index i : indexes) out.push_back(i.value);
        return out;
    }
};

}  // namespace assent::test
