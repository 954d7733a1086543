#include "machine/runtime/replay_check.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "machine/runtime/fatal_error.h"
#include "machine/runtime/framing.h"
#include "machine/runtime/hash.h"

namespace assent::machine {

namespace {

constexpr size_t kMarkBytes = 3 * sizeof(uint64_t);
constexpr size_t kRecordBytes = 2 * kMarkBytes;

std::string encode_mark(const ReplayCheck::Mark& mark) {
    return encode_u64(mark.index) + encode_u64(mark.input_hash) + encode_u64(mark.hash);
}

ReplayCheck::Mark decode_mark(const char* bytes) {
    return {decode_u64(bytes), decode_u64(bytes + 8), decode_u64(bytes + 16)};
}

}  // namespace

ReplayCheck::ReplayCheck(const std::string& directory, StateMachine& machine)
    : path_(directory + "/replay-record"), machine_(machine),
      file_(::open(path_.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)) {
    if (!file_) throw FatalError(fmt::format("cannot open {}: {}", path_, std::strerror(errno)));
    char bytes[kRecordBytes + sizeof(uint64_t)];
    if (::pread(file_.get(), bytes, sizeof bytes, 0) == ssize_t(sizeof bytes) &&
        decode_u64(bytes + kRecordBytes) == hash_bytes({bytes, kRecordBytes}))
        record_ = {decode_mark(bytes), decode_mark(bytes + kMarkBytes)};
    is_pending_ = record_.results.index > machine.applied_index();
    are_results_unstable_ = machine.faults().count(ASSENT_FAULT_RESULTS_DIFFER) > 0;
}

bool ReplayCheck::is_at(const Mark& mark) const {
    return mark.index == machine_.applied_index() &&
           mark.input_hash == machine_.history().input_hash;
}

Result<void> ReplayCheck::verify_write(bool is_own_write) {
    if (!is_pending_) return {};
    const char* difference = nullptr;
    // No program could reproduce results that already differed between the running replicas.
    are_results_unstable_ |= machine_.faults().count(ASSENT_FAULT_RESULTS_DIFFER) > 0;
    if (is_at(record_.results) && !are_results_unstable_ &&
        record_.results.hash != machine_.history().result_hash) {
        difference = "other results";
    } else if (is_at(record_.digest) && record_.digest.hash != machine_.compute_digest().value) {
        difference = "another state";
    }
    if (difference) {
        return Error{fmt::format(
            "the replay up to index {} has produced {} than before the restart, so this program "
            "changes the effect of confirmed commands or is not deterministic. The data is intact. "
            "Run the previous program and stop it in an orderly way, or correct the new program. "
            "To accept the difference, delete {}",
            machine_.applied_index(), difference, path_)};
    }
    if (is_own_write || machine_.applied_index() >= record_.results.index) {
        is_pending_ = false;
        if (!is_at(record_.results)) record_ = {};
    }
    return {};
}

void ReplayCheck::discard() {
    is_pending_ = false;
    record_ = {};
    write_record();
}

ReplayCheck::Mark ReplayCheck::mark_position() const {
    return {machine_.applied_index(), machine_.history().input_hash};
}

void ReplayCheck::record_digest(const Mark& digest) {
    if (is_pending_) return;
    record_.digest = digest;
    record_.results = {};
    record_results();
}

void ReplayCheck::record_results() {
    if (is_pending_ || record_.results.index == machine_.applied_index()) return;
    record_.results = mark_position();
    record_.results.hash = machine_.history().result_hash;
    write_record();
}

// After an error, the file keeps an older record or fails its checksum, so the next check covers
// fewer writes. The failing checkpoints report the state of the disk.
void ReplayCheck::write_record() {
    std::string bytes = encode_mark(record_.results) + encode_mark(record_.digest);
    bytes += encode_u64(hash_bytes(bytes));
    [[maybe_unused]] const ssize_t written = ::pwrite(file_.get(), bytes.data(), bytes.size(), 0);
}

}  // namespace assent::machine
