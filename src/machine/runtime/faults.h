// The faults of the author's program that need an operator. They are replicated, so that every node
// reports them, also after a restart. No digest covers them, because their messages may differ
// between replicas. The class is not thread-safe.
#pragma once

#include <algorithm>
#include <vector>

#include "machine/runtime/output.h"

namespace assent::machine {

class Faults {
  public:
    using Fault = pb::MachineState::Fault;

    // Records an occurrence at `index`, and replaces the message of an earlier one.
    void record(assent_fault_kind_t kind, const std::string& subject, const std::string& message,
                uint64_t index) {
        constexpr int kMaxFaultsPerKind = 12;
        constexpr size_t kMaxFaultBytes = 768;
        auto found = std::ranges::find_if(faults_, [&](const Fault& fault) {
            return fault.kind() == uint32_t(kind) && fault.subject() == subject;
        });
        if (found == faults_.end()) {
            if (count(kind) >= kMaxFaultsPerKind) return;
            found = faults_.emplace(faults_.end());
            found->set_kind(kind);
            found->set_subject(subject);
        }
        found->set_message(truncate_text(message.c_str(), kMaxFaultBytes));
        found->set_index(index);
        found->set_count(found->count() + 1);
    }
    void clear(assent_fault_kind_t kind) {
        std::erase_if(faults_,
                      [kind](const Fault& fault) { return fault.kind() == uint32_t(kind); });
    }
    ptrdiff_t count(assent_fault_kind_t kind) const {
        return std::ranges::count(faults_, uint32_t(kind), &Fault::kind);
    }
    const std::vector<Fault>& list() const { return faults_; }

    void save(pb::MachineState& state) const {
        state.mutable_faults()->Add(faults_.begin(), faults_.end());
    }
    void load(const pb::MachineState& state) {
        faults_.assign(state.faults().begin(), state.faults().end());
    }

  private:
    std::vector<Fault> faults_;
};

}  // namespace assent::machine
