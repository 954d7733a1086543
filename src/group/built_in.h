// Hosts the application that is part of the daemon. It speaks the same protocol as an attached one, with three short cuts: it accepts
// whatever is proposed, and is not asked; its verdicts are batched, as to wake its thread for each would cost more than applying it;
// and questions go straight to that thread, which holds them and remembers results itself.
#pragma once

#include "app/application_thread.h"
#include "group/application_host.h"
#include "group/built_in_copies.h"

namespace assent {

// What is given is collected until hand_over().
class BuiltInSession final : public ApplicationSession {
  public:
    BuiltInSession(ApplicationThread& thread, BuiltInCopies::SayFn say);

    bool room_for_verdict() const override;
    void give(const Verdict& verdict, int64_t now_us) override;
    void send(pb::ToApplication&& message) override { copies_.hear(message); }
    Index given() const override { return given_; }
    Index applied() const override { return applied_; }
    Index durable() const override { return thread_.application().durable_applied(); }
    bool snapshots() const override { return true; }
    void saves() override {}
    Index last_of(Index saved) const override { return saved; }  // it applies entries of every kind
    void restart(Index index) override { applied_ = given_ = index; }

    void hand_over();
    // What its thread has done.
    void take_copies(std::vector<CopyDone>& copied);
    void has_applied(Index upto) { applied_ = upto; }

  private:
    ApplicationThread& thread_;
    BuiltInCopies copies_;
    std::vector<EntryPtr> batch_;
    uint64_t batch_bytes_ = 0;
    Index applied_;
    Index given_;
};

class BuiltIn final : public ApplicationHost {
  public:
    // `hung_us`: so long without finishing anything of what it has in hand.
    BuiltIn(std::string group, ApplicationThread& thread, int64_t hung_us, const NewestVerdicts& newest,
            const Ports& ports, Core& core, HostListener& listener);

    // The application may have something to take.
    void on_news();

    const char* kind() const override { return thread_.application().kind(); }
    Result<bool> check_write(std::string_view request) const override {
        return thread_.application().check_write(request);
    }
    bool may_use_disk_reserve(std::string_view request) const override {
        return thread_.application().may_use_disk_reserve(request);
    }
    bool is_plain(std::string_view request) const override { return thread_.application().is_plain(request); }
    uint32_t required_version(std::string_view request) const override {
        return thread_.application().required_version(request);
    }
    uint32_t wanted_format(std::string_view request) const override {
        return thread_.application().wanted_format(request);
    }
    std::string upgrade_write(int64_t wall_ms) const override { return thread_.application().upgrade_write(wall_ms); }
    void withdraw(Index) override {}
    void prepare(std::vector<EntryPtr>) override {}
    void decided(Index) override { pump_if_due(); }
    void wants(Index upto) override;
    void query(Token token, Index after, const std::string& request, uint64_t asker) override;
    void result_of(Token token, Index index) override;
    void forget(Token token) override { thread_.forget(token); }
    std::string local_read_refusal() const override;
    void flush() override;
    void tick(int64_t now_us) override;
    using ApplicationHost::status;

  private:
    // ---- ApplicationHost
    ApplicationSession* session() override { return &session_; }
    const ApplicationSession* session() const override { return &session_; }
    void catch_up() override { pump(); }
    Refusal refuses_save() const override;
    Refusal refuses_restore(Snapshots::Restore& restore) const override;
    void on_loaded(Index index) override;
    HostStatus status(int64_t now_us) const override;
    // What it cannot be given now it has accepted all the same: the ledger has it.
    AppState state_for_core(AppState state) const override {
        return state == AppState::failed ? AppState::healthy : state;
    }

    void pump();
    void pump_if_due();

    ApplicationThread& thread_;
    const int64_t hung_us_;
    BuiltInSession session_;
    Index wanted_;              // somebody waits for it
    bool goes_on_ = true;       // there is more than it could be given last time
    uint64_t given_bytes_ = 0;  // NewestVerdicts::added_bytes() then
    Index telling_from_;        // of the entries that are being told as applied; 0: none are
    std::vector<Token> empty_;  // asked for results among them
    int64_t settled_us_ = 0;
    Index settled_at_;  // applied when it last looked
};

}  // namespace assent
