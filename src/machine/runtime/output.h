// The destination of the bytes and errors that a callback of a state machine produces.
#pragma once

#include <assent/machine.h>

#include <exception>
#include <functional>
#include <string_view>

#include "proto/machine.pb.h"

namespace assent::machine {

// Receives a saved state piece by piece. It may throw.
using Sink = std::function<void(std::string_view bytes)>;

// Returns at most `max_bytes` of `text`, ending at a UTF-8 character boundary.
std::string truncate_text(const char* text, size_t max_bytes);

// Returns a short text from a client in a form that is safe to show in a message.
std::string make_printable(std::string_view text);

// Replaces the contents of `result` with an error.
void set_failure(pb::MachineResult& result, assent_call_status_t status, std::string message);
// Replaces `result` with ASSENT_CALL_NOT_DONE and the cause ASSENT_CAUSE_OVERLOADED.
void set_overloaded(pb::MachineResult& result, std::string message);

// Returns the view of `result` that the C interface exposes. The view points into `result`.
assent_result_t view_result(const pb::MachineResult& result, uint64_t index);

}  // namespace assent::machine

struct assent_output {
    // Errors go to `result`. Bytes go to `sink`, or become the result's value if `sink` is null.
    // Both must outlive the output.
    explicit assent_output(assent::pb::MachineResult& result,
                           const assent::machine::Sink* sink = nullptr)
        : result_(result), sink_(sink) {}

    // These functions implement assent_output_write() and assent_output_error_set().
    void write(std::string_view bytes) noexcept;
    void set_error(const char* name, const char* message) noexcept;

    // Completes the result with the status that the callback returned. Rethrows an exception that
    // occurred in write() or set_error(), and throws FatalError for ASSENT_CALL_FATAL.
    void finish(assent_call_status_t status);

  private:
    assent::pb::MachineResult& result_;
    const assent::machine::Sink* sink_;
    // The number of bytes written, including those that exceeded the limit and were discarded.
    size_t size_ = 0;
    // An exception that must not pass through the callback's stack frames.
    std::exception_ptr exception_;
};
