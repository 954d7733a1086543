#include "etcd/api/call_runner.h"

namespace assent::etcd {

void CallRunner::write(const CallPtr& call, pb::Command command, Replica::WriteDone done,
                       Forwarding forwarding) {
    // A later version might interpret unknown fields. They can also be nested so deeply that the
    // replicas cannot parse the entry, which fails the other commands in it too.
    if (command.has_put()) {
        // A put has no nested messages, so it does not need the slower, recursive method.
        pb::PutRequest& put = *command.mutable_put();
        if (!put.GetReflection()->GetUnknownFields(put).empty()) put.DiscardUnknownFields();
    } else {
        command.DiscardUnknownFields();
    }
    const auto refuse = [this](const Call& refused, const Status& status, const auto& report) {
        access_.note_refusal(refused.peer(), status);
        pb::CommandResult no_result;
        report(status, no_result);
    };
    if (const Status status = validate_command(command, limits_); !status.is_ok())
        return refuse(*call, status, done);
    // The store makes the decisive check. This check keeps refusals out of the ledger.
    if (store().check_permission(command).is_ok())
        return submit(*call, std::move(command), std::move(done), forwarding);
    catch_up(call, [=, this, command = std::move(command)]() mutable {
        const Status status = store().check_permission(command);
        if (!status.is_ok()) return refuse(*call, status, done);
        submit(*call, std::move(command), std::move(done), forwarding);
    });
}

void CallRunner::submit(const Call& call, pb::Command command, Replica::WriteDone done,
                        Forwarding forwarding) {
    if (forwarding == Forwarding::always ||
        (forwarding == Forwarding::if_needed && replica_.state().is_forwarding)) {
        replica_.forward(std::move(command), get_timeout_us(call), std::move(done));
    } else {
        replica_.write(std::move(command), get_timeout_us(call), std::move(done));
    }
}

void CallRunner::write_and_respond(const CallPtr& call, pb::Command command) {
    ++pending_write_count_;
    const auto finish = [this, call](const Status& status, pb::CommandResult& result) {
        --pending_write_count_;
        if (status.code == Code::unavailable) ++failed_write_count_;
        if (status.code == Code::resource_exhausted) access_.note_refusal(call->peer(), status);
        if (!status.is_ok()) return call->finish(status);
        switch (result.kind_case()) {
            case pb::CommandResult::kPut: return respond(*call, *result.mutable_put());
            case pb::CommandResult::kDeleteRange:
                return respond(*call, *result.mutable_delete_range());
            case pb::CommandResult::kTxn: return respond(*call, *result.mutable_txn());
            case pb::CommandResult::kLease: return respond(*call, *result.mutable_lease());
            case pb::CommandResult::kAlarm: return respond(*call, *result.mutable_alarm());
            default: return respond(*call, *result.mutable_other());
        }
    };
    write(call, std::move(command), finish, Forwarding::if_needed);
}

void CallRunner::catch_up(const CallPtr& call, std::function<void()> run) const {
    if (replica_.state().master == 0 || replica_.state().is_forwarding) return run();
    wait_until_current(*call, [run = std::move(run)](const Status&) { run(); });
}

}  // namespace assent::etcd
