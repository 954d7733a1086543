// The part of the kv state machine that executes transactions.
#include "daemon/kv/format.h"
#include "daemon/kv/machine.h"

namespace assent::kv {

namespace {

// The maximum size of the keys and values in the result of one txn.
constexpr uint64_t kMaxTxnResultBytes = 2 << 20;

}  // namespace

pb::KvResult Machine::apply_txn(const pb::KvTxn& txn) {
    pb::KvResult result;
    if (execute_reads(txn, result)) check_txn(txn, result);
    if (result.status() != pb::KV_OK) {
        effects_.record_refusal(current_index_);
        return result;
    }
    if (txn.has_open())
        result.set_id(leases_.open(txn.open(), current_index_, Leases::Opener::txn).id());
    for (const pb::KvOp& op : txn.ops()) {
        if (op.kind() == pb::KvOp::DELETE) set(op.key(), std::nullopt);
        if (op.kind() == pb::KvOp::PUT) set(op.key(), op.value());
        if (op.lease()) leases_.attach(op.key(), op.lease());
    }
    return result;
}

Result<std::string> Machine::query_txn(const pb::KvTxn& txn) {
    if (txn.ops_size() > kMaxOperations || txn.has_open())
        return Error{"invalid kv query: a transaction has more than 128 operations, or a lease"};
    for (const pb::KvOp& op : txn.ops()) {
        if (op.kind() < pb::KvOp::IF_VALUE || op.kind() > pb::KvOp::GET_VERSION)
            return Error{"invalid kv query: a transaction may only compare and get keys"};
        if (const Result<void> result = validate_key(op.key()); !result) return result.failure();
    }
    pb::KvResult result;
    if (execute_reads(txn, result)) check_txn(txn, result);
    return result.SerializeAsString();
}

// Adds the results of the txn's reads to `result`. Returns false if they exceed the size limit.
bool Machine::execute_reads(const pb::KvTxn& txn, pb::KvResult& result) {
    uint64_t bytes = 0;
    for (const pb::KvOp& op : txn.ops()) {
        if (op.kind() != pb::KvOp::GET && op.kind() != pb::KvOp::GET_VERSION) continue;
        pb::KvItem& item = *result.add_items();
        item.set_key(op.key());
        if (const auto record = read_record(op.key())) {
            item.set_value(record->value.data(), record->value.size());
            if (op.kind() == pb::KvOp::GET_VERSION) item.set_version(record->version);
        }
        bytes += item.key().size() + item.value().size();
        if (bytes <= kMaxTxnResultBytes) continue;
        result.clear_items();
        result.set_status(pb::KV_TOO_LARGE);
        return false;
    }
    return true;
}

// Sets an error status in `result` if a condition fails, a lease has ended or the quota is
// exceeded.
void Machine::check_txn(const pb::KvTxn& txn, pb::KvResult& result) {
    for (int i = 0; i < txn.ops_size(); ++i) {
        const pb::KvOp& op = txn.ops(i);
        const bool lease_ended =
            op.lease() && (leases_.contains_secret(op.lease()) ? leases_.is_restored(op.lease())
                                                               : op.lease() != txn.open().secret());
        if (!lease_ended && is_condition_met(op)) continue;
        result.set_status(lease_ended ? pb::KV_LEASE_ENDED : pb::KV_COMPARE_FAILED);
        result.set_failed_operation(uint32_t(i + 1));
        return;
    }
    if (!leases_.has_room_for(txn)) result.set_status(pb::KV_TOO_LARGE);
}

bool Machine::is_condition_met(const pb::KvOp& op) {
    switch (op.kind()) {
        case pb::KvOp::IF_VALUE: return read_value(op.key()) == std::string_view(op.value());
        case pb::KvOp::IF_VERSION:
            return read_record(op.key()).value_or(VersionedValue()).version == op.number();
        case pb::KvOp::IF_ABSENT: return !read_value(op.key());
        case pb::KvOp::IF_HELD:
            return op.number() && leases_.fencing_number_of(op.key()) == op.number();
        default: return true;
    }
}

}  // namespace assent::kv
