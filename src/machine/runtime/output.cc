#include "machine/runtime/output.h"

#include <algorithm>

#include "common/status/causes.h"
#include "machine/runtime/fatal_error.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

constexpr size_t kMaxMessageBytes = 1'024;

}  // namespace

std::string truncate_text(const char* text, size_t max_bytes) {
    const std::string_view whole = text ? text : "";
    size_t end = std::min(whole.size(), max_bytes);
    while (end > 0 && end < whole.size() && (uint8_t(whole[end]) & 0xc0) == 0x80) --end;
    return std::string(whole.substr(0, end));
}

std::string make_printable(std::string_view text) {
    constexpr size_t kMaxPrintedBytes = 80;
    std::string printable(text.substr(0, kMaxPrintedBytes));
    std::ranges::replace_if(
        printable, [](char byte) { return byte < ' ' || byte > '~'; }, '?');
    return printable;
}

void set_failure(pb::MachineResult& result, assent_call_status_t status, std::string message) {
    // Assigning a new message frees a large value, whereas Clear() would keep its memory.
    result = pb::MachineResult();
    result.set_status(status);
    result.set_message(std::move(message));
}

void set_overloaded(pb::MachineResult& result, std::string message) {
    set_failure(result, ASSENT_CALL_NOT_DONE, std::move(message));
    result.set_is_overloaded(true);
}

assent_result_t view_result(const pb::MachineResult& result, uint64_t index) {
    assent_result_t view{};
    view.size = sizeof view;
    view.status = assent_call_status_t(result.status());
    view.exit_code = exit_code_of(view.status);
    view.cause = status::select_cause(view.exit_code, cause_of(view.status));
    if (result.is_overloaded()) view.cause = ASSENT_CAUSE_OVERLOADED;
    if (view.status == ASSENT_CALL_INVALID && result.error_name() == kKeyOfOtherPrincipalError)
        view.cause = ASSENT_CAUSE_RESULT_UNAVAILABLE;
    view.index = index;
    view.data = result.value().data();
    view.length = result.value().size();
    view.error_name = result.error_name().c_str();
    view.message = result.message().c_str();
    return view;
}

}  // namespace assent::machine

void assent_output::write(std::string_view bytes) noexcept try {
    size_ += bytes.size();
    if (exception_) return;
    if (sink_) {
        (*sink_)(bytes);
    } else if (size_ <= ASSENT_MAX_RESULT_BYTES) {
        result_.mutable_value()->append(bytes);
    }
} catch (...) {
    exception_ = std::current_exception();
}

void assent_output::set_error(const char* name, const char* message) noexcept try {
    using namespace assent::machine;
    result_.set_error_name(truncate_text(name, kMaxNameBytes));
    result_.set_message(truncate_text(message, kMaxMessageBytes));
} catch (...) {
    exception_ = std::current_exception();
}

void assent_output::finish(assent_call_status_t status) {
    using namespace assent::machine;
    if (exception_) std::rethrow_exception(exception_);
    if (uint32_t(status) > ASSENT_CALL_NO_RESULT)
        throw FatalError(fmt::format("the application cannot continue: {}", result_.message()));
    result_.set_status(status);
    if (status != ASSENT_CALL_OK) {
        result_.clear_value();
    } else if (!sink_ && size_ > ASSENT_MAX_RESULT_BYTES) {
        set_failure(result_, ASSENT_CALL_NO_RESULT,
                    fmt::format("the method ran, but its result has {} bytes and the maximum is "
                                "{}. Return the data in smaller parts",
                                size_, size_t(ASSENT_MAX_RESULT_BYTES)));
    }
}
