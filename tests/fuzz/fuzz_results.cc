// Fuzzes the comparison of results with arbitrary reports from other nodes. No report may make a
// write succeed that the ledger does not contain.
#include "consensus/core/assert.h"
#include "daemon/group/results/agreement.h"
#include "input.h"
#include "tests/unit/daemon/group/fake_environment.h"

namespace {

using namespace assent;

class ResultHarness : public test::FakeEnvironment, public test::NullDriver {
  public:
    ResultHarness() {
        for (const uint32_t node : {1, 2, 3}) voters.voters.push_back({NodeId(node), {}, 1});
        for (uint64_t index = 1; index <= kLastIndex; ++index)
            ledger.push_back(test::write_at(index));
        agreement_.handle_connections({NodeId(2), NodeId(3)});
    }

    // Performs one event that the input selects.
    void step(fuzz::Input& input) {
        const uint8_t selector = input.byte();
        const uint32_t argument = selector / 4;
        if (selector % 4 == 0) {
            pb::Forwarded forwarded;
            if (forwarded.ParseFromString(std::string(input.piece())))
                agreement_.handle_forwarded(NodeId(2 + argument % 2), forwarded);
        } else if (selector % 4 == 1) {
            log_.add(Index(std::min(log_.applied().value + 1, kLastIndex)), argument);
        } else if (selector % 4 == 2) {
            log_.set_applied(Index(argument % kLastIndex));
        } else {
            now_us += 500'000;
            agreement_.tick();
        }
        agreement_.flush();
        ASSENT_ASSERT(agreement_.assess(Index(1 + argument % kLastIndex)).state !=
                      Agreement::Verdict::State::not_required);
        ASSENT_ASSERT(agreement_.assess(Index(kLastIndex + 1)).state ==
                      Agreement::Verdict::State::waiting);
    }

  private:
    static constexpr uint64_t kLastIndex = 16;

    const ResultLog* result_log() const override { return &log_; }
    bool has_compared_results() const override { return true; }

    ResultLog log_;
    Agreement agreement_{
        {{"jobs", NodeId(1), {}, [](NodeId) { return Index(); }}}, *this, cache(), *this, ports()};
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    fuzz::Input input(data, size);
    ResultHarness harness;
    while (!input.empty()) harness.step(input);
    return 0;
}
