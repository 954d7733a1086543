// Tests the claim and transaction APIs of assent.hpp and assent.h against the local assentd. Exits
// with 0 on success.
#include <assent/assent.hpp>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <thread>

#define MUST(condition)                                                                 \
    do {                                                                                \
        if (condition) break;                                                           \
        std::printf("line %d: %s (%s)\n", __LINE__, #condition, assent_error_detail()); \
        std::exit(1);                                                                   \
    } while (0)

namespace {

using assent::op;

assent_claim_options_t make_options(const char* holder, uint32_t ttl_ms, uint32_t flags = 0) {
    return {sizeof(assent_claim_options_t), flags, "cc", holder, ASSENT_ENDS_WITH_PROCESS, ttl_ms};
}

void test_claim_passes_to_waiter(assent::Handle& handle, assent::Handle& other_handle) {
    std::optional<assent::Claim> first = handle.claim_wait("cc", make_options("one", 600'000));
    MUST(first && first->valid_for_ms() > 0 && first->valid_for_ms() <= 300'000);
    MUST(!other_handle.claim_wait("cc", make_options("no", 0, ASSENT_CLAIM_NO_WAIT)));
    MUST(!other_handle.claim_wait("cc", make_options("late", 600'000), 100));
    uint64_t next_number = 0;
    std::thread next([&] {
        next_number = other_handle.claim_wait("cc", make_options("other", 0), 20'000)
                          .value()
                          .fencing_number();
    });
    for (std::vector<assent::Claimant> claimants;
         claimants.size() != 2 || claimants[1].holder != "other";)
        claimants = handle.claims_wait("cc");

    MUST(handle.txn_wait({op(ASSENT_IF_CLAIM, "cc", {}, first->fencing_number()),
                          op(ASSENT_PUT, "cc/k", "v", first->get())}));
    const assent::TxnResult failed =
        handle.txn_wait({op(ASSENT_IF_ABSENT, "cc/k"), op(ASSENT_GET_VERSION, "cc/k")});
    MUST(failed.outcome == ASSENT_CONFIRMED && failed.error == CS_ERR_EXIST);
    MUST(failed.found.at(0).value == "v" && failed.found[0].version);
    MUST(first->release());
    next.join();
    MUST(next_number > first->fencing_number() && handle.claims_wait("cc").empty());
    MUST(!handle.txn_wait({op(ASSENT_GET, "cc/k")}).found.at(0).value);
}

// A program that does not dispatch does not renew its claim. When it dispatches again, it must not
// receive a stale notification that it holds the claim.
void test_claim_expires_without_dispatch(assent::Handle& handle, assent::Handle& other_handle) {
    std::vector<assent_claim_stage_t> stages;
    const auto record_stage = [](assent_handle_t, uint64_t, const assent_claim_state_t* state,
                                 void* context) {
        static_cast<std::vector<assent_claim_stage_t>*>(context)->push_back(state->stage);
    };
    const assent_claim_options_t options = make_options("sleeps", 2'000);
    uint64_t claim = 0;
    MUST(assent_claim(handle.get(), &options, record_stage, &stages, &claim) == CS_OK);
    assent_claim_state_t state{};
    state.size = sizeof state;
    while (assent_claim_check(handle.get(), claim, &state) == CS_OK &&
           state.stage != ASSENT_CLAIM_HELD)
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
    MUST(other_handle.claim_wait("cc", make_options("other", 0), 20'000).value().fencing_number() >
         state.fencing_number);
    while (stages.empty() || stages.back() != ASSENT_CLAIM_ENDED) handle.dispatch(CS_DISPATCH_ONE);
    MUST(stages.front() != ASSENT_CLAIM_HELD);
    MUST(assent_claim_check(handle.get(), claim, &state) == CS_OK &&
         state.error == CS_ERR_FAILED_OPERATION);
    MUST(assent_release_wait(handle.get(), claim, 0) == CS_OK);
    MUST(assent_claim_check(handle.get(), claim, &state) == CS_ERR_NOT_EXIST);
}

// Claim::run() keeps the claim while the work blocks for longer than the TTL without dispatching,
// and throws if the claim is lost.
void test_blocking_work_keeps_claim(assent::Handle& handle, assent::Handle& other_handle) {
    std::optional<assent::Claim> claim = handle.claim_wait("cc", make_options("blocks", 4'000));
    claim.value().run(
        [&] { MUST(!other_handle.claim_wait("cc", make_options("other", 0), 5'000)); });
    cs_error_t error = CS_OK;
    try {
        claim->run([&] {
            MUST(std::system("assentctl claim --release cc --force") == 0);
            while (claim->valid_for_ms()) std::this_thread::sleep_for(std::chrono::milliseconds(1));
        });
    } catch (const assent::LibraryError& lost) {
        error = lost.error();
        MUST(lost.exit_code() == 109);
    }
    MUST(error == CS_ERR_FAILED_OPERATION);
}

}  // namespace

int main() {
    assent::Handle handle, other_handle;
    const assent::Reply status = handle.status_wait();
    MUST(status && status.exit_code == 0 &&
         status.data.find(R"("can_write":true)") != std::string::npos);
    test_claim_passes_to_waiter(handle, other_handle);
    test_claim_expires_without_dispatch(handle, other_handle);
    test_blocking_work_keeps_claim(handle, other_handle);
}
