#include "machine/runtime/result_audit.h"

#include "machine/runtime/hash.h"

namespace assent::machine {

void ResultAudit::restart() {
    records_.clear();
    known_after_ = machine_.applied_index();
}

void ResultAudit::observe_write(const pb::MachineWrite& write, bool is_replay) {
    constexpr size_t kMaxRecords = 1 << 19;
    for (const StateMachine::StepResult& result : machine_.step_results())
        records_.push_back({machine_.applied_index(), result});
    while (records_.size() > kMaxRecords) discard_records(records_.front().index);
    if (!write.has_result_hashes()) return;
    const pb::MachineWrite::ResultHashes& hashes = write.result_hashes();
    // A write that was retried across a restore describes the results of another history.
    if (hashes.upto() >= machine_.applied_index()) return;
    if (!is_replay) compare(hashes);
    discard_records(hashes.upto());
}

void ResultAudit::discard_records(uint64_t upto) {
    while (!records_.empty() && records_.front().index <= upto) records_.pop_front();
    known_after_ = std::max(known_after_, upto);
}

std::map<std::string, uint64_t> ResultAudit::hash_results(uint64_t after, uint64_t upto) const {
    std::vector<uint64_t> hashes(machine_.counters().size());
    for (const auto& [index, result] : records_) {
        if (index > after && index <= upto)
            hashes[result.method] = hash_number(result.hash, hashes[result.method]);
    }
    std::map<std::string, uint64_t> by_name;
    for (size_t method = 0; method < hashes.size(); ++method)
        if (hashes[method]) by_name[machine_.method_name(method)] = hashes[method];
    return by_name;
}

void ResultAudit::compare(const pb::MachineWrite::ResultHashes& masters) {
    if (masters.after() < known_after_) return;
    std::map<std::string, uint64_t> differences = hash_results(masters.after(), masters.upto());
    for (const auto& method : masters.methods()) differences[method.name()] ^= method.hash();
    pb::MachineWrite report;
    for (const auto& [name, difference] : differences)
        if (difference) report.mutable_differing_results()->add_methods(name);
    if (report.has_differing_results()) coordinator_.queue_operation(std::move(report));
}

lib::Time ResultAudit::tick(lib::Time now) {
    constexpr std::chrono::seconds kAuditInterval{1};
    if (records_.empty() || !coordinator_.is_master()) return next_audit_ = lib::kNever;
    if (now < next_audit_) return next_audit_ = std::min(next_audit_, now + kAuditInterval);
    pb::MachineWrite write;
    pb::MachineWrite::ResultHashes& hashes = *write.mutable_result_hashes();
    hashes.set_after(known_after_);
    hashes.set_upto(machine_.applied_index());
    for (const auto& [name, hash] : hash_results(hashes.after(), hashes.upto())) {
        pb::MachineWrite::ResultHashes::Method& method = *hashes.add_methods();
        method.set_name(name);
        method.set_hash(hash);
    }
    coordinator_.queue_operation(std::move(write));
    restart();
    return next_audit_ = lib::kNever;
}

}  // namespace assent::machine
