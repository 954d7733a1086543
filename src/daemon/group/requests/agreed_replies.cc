// The part of Requests that holds back the reply to a confirmed write until the applications agree
// on its result (rule R33). Any node may give the reply, but only with the agreed result.
#include <fmt/ranges.h>

#include "consensus/core/text.h"
#include "daemon/group/history.h"
#include "daemon/group/requests/messages.h"
#include "daemon/group/requests/requests.h"

namespace assent {

namespace {

using VerdictState = Agreement::Verdict::State;

// After this time, an agreed result is fetched from another node if the local one is still missing.
constexpr std::chrono::milliseconds kMaxOwnResultWait{250};

void add_receipts(pb::Reply& reply, const std::vector<pb::Receipt>& receipts) {
    for (const pb::Receipt& receipt : receipts) *reply.add_receipts() = receipt;
}

}  // namespace

void Requests::handle_own_result(PendingRequest& pending, std::string result) {
    pending.own_result = std::move(result);
    pending.is_own_result_refusal = driver_.is_refusal(pending.index);
    review_agreement(pending);
}

// Returns false if too few applications have applied the write, and so also any later one.
bool Requests::review_agreement(PendingRequest& pending) {
    const Agreement::Verdict verdict = assess(pending);
    if (verdict.state == VerdictState::waiting || verdict.state == VerdictState::unverified ||
        verdict.state == VerdictState::undecided) {
        pending.was_undecided = verdict.state == VerdictState::undecided;
        if (std::exchange(pending.stage, Stage::agreement) != Stage::agreement) {
            release_work(pending);
            awaiting_agreement_.emplace_hint(awaiting_agreement_.end(), pending.index, pending.key);
            // Only the master receives the reports without delay.
            if (!core_.is_master()) options_.agreement->request_reports(pending.index);
        }
        return verdict.state != VerdictState::waiting;
    }
    if (verdict.state != VerdictState::not_required && is_skipped(core_, {pending.index})) {
        fail_skipped_write(pending);
    } else if (verdict.state == VerdictState::differs) {
        pending.was_undecided = true;
        fail_without_agreement(pending, *explain_missing_agreement(pending));
    } else if (pending.own_result && verdict.is_own_result_valid) {
        pb::Reply reply = make_final_reply(pending, pb::DONE, "");
        reply.set_result(std::move(*pending.own_result));
        reply.set_is_refusal(pending.is_own_result_refusal);
        if (verdict.state == VerdictState::agreed && pending.request.has_awaited_acks() &&
            pending.request.awaited_acks().scope() == pb::AckRequest::MAJORITY)
            add_receipts(reply, options_.agreement->list_receipts(pending.index));
        finish(pending, reply);
    } else {
        pending.is_agreed = true;
        pending.own_result.reset();
        request_result_from_next_node(pending);
    }
    return true;
}

Agreement::Verdict Requests::assess(const PendingRequest& pending) const {
    if (!options_.agreement) return {};
    return options_.agreement->assess(pending.index, pending.was_undecided);
}

void Requests::review_agreements() {
    const auto find_waiting = [this](uint64_t key) -> PendingRequest* {
        const auto found = pending_requests_.find(key);
        const bool is_waiting =
            found != pending_requests_.end() && found->second.stage == Stage::agreement;
        return is_waiting ? &found->second : nullptr;
    };
    for (auto it = awaiting_agreement_.begin(); it != awaiting_agreement_.end();) {
        PendingRequest* const pending = find_waiting(it->second);
        if (pending && !review_agreement(*pending)) return;
        it = find_waiting(it->second) ? std::next(it) : awaiting_agreement_.erase(it);
    }
}

bool Requests::is_agreed_without_own_result(const PendingRequest& pending, int64_t now_us) const {
    return pending.stage == Stage::applying &&
           std::chrono::microseconds(now_us - pending.arrival_us) >= kMaxOwnResultWait &&
           assess(pending).state == VerdictState::agreed;
}

// A node that has lost the master may never receive the reports, but another node can answer the
// client's retry. The notice lets the client report the confirmation if that retry fails too.
void Requests::abandon_agreement(PendingRequest& pending) {
    if (pending.request.wants_wait_notices()) send_wait_notice(pending);
    pending.index = Index();
    handle_lost_reply(pending);
}

// ---- Failures

std::optional<Requests::Explanation> Requests::explain_missing_agreement(
    const PendingRequest& pending) const {
    Explanation explanation{pb::NOT_ACKNOWLEDGED, ASSENT_CAUSE_NOT_ACKNOWLEDGED, "", pending.index};
    if (pending.stage == Stage::own_application) {
        pb::Receipt& receipt = explanation.receipts.emplace_back();
        receipt.set_node(options_.self.value);
        receipt.set_is_missing(true);
    } else if (const VerdictState state = assess(pending).state;
               state == VerdictState::not_required || state == VerdictState::agreed ||
               pending.is_agreed) {
        return {};
    } else {
        explanation.receipts = options_.agreement->list_receipts(pending.index);
    }
    const auto list_nodes = [&explanation](bool are_missing) {
        std::vector<std::string> names;
        for (const pb::Receipt& receipt : explanation.receipts) {
            if (receipt.is_missing() == are_missing)
                names.push_back(fmt::format("{:node}", NodeId(receipt.node())));
        }
        return fmt::to_string(fmt::join(names, ", "));
    };
    if (pending.was_undecided) {
        explanation.cause = ASSENT_CAUSE_RESULTS_DIFFER;
        explanation.reason = fmt::format(
            "the write is confirmed, but the applications on {} have returned different results, "
            "and none has a majority",
            list_nodes(false));
    } else {
        explanation.reason =
            "the write is confirmed, but was not acknowledged in time by " + list_nodes(true);
    }
    return explanation;
}

void Requests::fail_without_agreement(PendingRequest& pending, const Explanation& explanation) {
    pb::Reply reply =
        make_final_reply(pending, explanation.code, explanation.reason, explanation.cause);
    reply.set_index(explanation.confirmed_index.value);
    add_receipts(reply, explanation.receipts);
    if (pending.held_reply) {
        pending.own_result = pending.held_reply->result();
        pending.is_own_result_refusal = pending.held_reply->is_refusal();
    }
    if (pending.own_result && !pending.was_undecided && !pending.is_own_result_refusal) {
        reply.set_result(*pending.own_result);
    } else {
        for (pb::Receipt& receipt : *reply.mutable_receipts()) {
            if (receipt.has_same_result()) receipt.set_no_result(true);
            receipt.clear_has_same_result();
        }
    }
    finish(pending, reply);
}

void Requests::fail_skipped_write(PendingRequest& pending) {
    fail(pending, pb::CANCELLED, ASSENT_CAUSE_WRITE_SKIPPED,
         "the write was confirmed, but an operator has skipped it");
}

// ---- The sender's own application

// A process that is itself the application must find the write in its own files.
void Requests::finish_after_own_application(PendingRequest& pending, pb::Reply&& reply) {
    const Index index(reply.index());
    if (reply.code() != pb::DONE || !pending.request.has_write() || index <= core_.applied() ||
        pending.origin.kind != Origin::Kind::client ||
        !driver_.is_application_process(pending.origin.id))
        return finish(pending, reply);
    pending.stage = Stage::own_application;
    pending.index = index;
    pending.epoch = Epoch(reply.epoch());
    pending.result_node = NodeId();
    pending.held_reply = std::make_unique<pb::Reply>(std::move(reply));
    by_index_.emplace_hint(by_index_.end(), index, pending.key);
}

}  // namespace assent
