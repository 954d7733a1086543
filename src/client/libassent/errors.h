// Converts C++ exceptions to the error codes of the C interface, and records the text that
// assent_error_detail() returns.
#pragma once

#include <corosync/corotypes.h>
#include <cxxabi.h>

#include <new>
#include <string>

#include "common/base/failure.h"
#include "common/base/thread_value.h"

namespace assent::lib::calls {

// Returns the description of the calling thread's last error.
inline std::string& get_error_detail() {
    return get_thread_value<std::string, struct ErrorDetail>();
}

inline cs_error_t set_error(cs_error_t error, std::string detail) {
    get_error_detail() = std::move(detail);
    return error;
}

inline cs_error_t invalid_argument(const char* detail) {
    return set_error(CS_ERR_INVALID_PARAM, detail);
}

// Calls `fn` and converts any exception to an error code.
template <typename Fn> cs_error_t catch_exceptions(Fn&& fn) {
    try {
        return fn();
    } catch (const abi::__forced_unwind&) {
        throw;  // Thread cancellation must continue to unwind the stack.
    } catch (const std::bad_alloc&) {
        return set_error(CS_ERR_NO_MEMORY, "out of memory");
    } catch (const Failure& f) {
        return set_error(CS_ERR_NO_RESOURCES, f.what());
    } catch (const std::exception& e) {
        return set_error(CS_ERR_LIBRARY, e.what());
    } catch (...) {
        return set_error(CS_ERR_LIBRARY,
                         "a callback threw an exception that is not a std::exception");
    }
}

}  // namespace assent::lib::calls
