// Selects and names the causes of errors, which <assent/causes.h> lists.
#pragma once

#include <assent/causes.h>

#include <cstdint>

namespace assent::status {

// Returns the stable name of `cause`, or null if this version does not know it.
constexpr const char* find_cause_name(uint32_t cause) {
    switch (cause) {
#define ASSENT_NAME_CAUSE(constant, number, name) \
    case constant: return name;
        ASSENT_FOR_EACH_CAUSE(ASSENT_NAME_CAUSE)
#undef ASSENT_NAME_CAUSE
        default: return nullptr;
    }
}

// Returns the cause of an error with the exit code or pb::Code `code`. That is `reported` if this
// version knows it, and otherwise the generic cause of the code. Only success has no cause.
constexpr assent_cause_t select_cause(int code, uint32_t reported = 0) {
    if (code == 0) return ASSENT_CAUSE_NONE;
    if (find_cause_name(reported)) return assent_cause_t(reported);
    const bool has_generic_cause =
        code <= ASSENT_CAUSE_TIMED_OUT && find_cause_name(uint32_t(code));
    return has_generic_cause ? assent_cause_t(code) : ASSENT_CAUSE_OTHER_ERROR;
}

// Returns the name of select_cause(), as in cause_name(reply.code(), reply.cause()) or
// cause_name(failure.exit_code(), failure.cause()). Returns "" for success.
constexpr const char* cause_name(int code, uint32_t reported = 0) {
    return code ? find_cause_name(select_cause(code, reported)) : "";
}

}  // namespace assent::status
