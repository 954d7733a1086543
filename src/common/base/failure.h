// Error reporting. Startup and configuration errors throw Failure. Functions that can fail during
// normal operation return Result<T>. Both carry a human-readable message that states what failed,
// why, and what to do about it.
#pragma once

#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <variant>

namespace assent {

// The exit code for an invalid configuration (EX_CONFIG in sysexits.h).
inline constexpr int kExitConfig = 78;

// An error that normally terminates the program with exit_code().
class Failure : public std::runtime_error {
  public:
    explicit Failure(const std::string& message, int exit_code = 1, unsigned cause = 0)
        : std::runtime_error(message), exit_code_(exit_code), cause_(cause) {}
    int exit_code() const { return exit_code_; }
    // Returns a value of assent_cause_t in <assent/causes.h>, or 0 if only the exit code is known.
    unsigned cause() const { return cause_; }

  private:
    int exit_code_;
    unsigned cause_;
};

// The error case of a Result.
struct Error {
    std::string text;
    // True if disk space, file descriptors or memory ran out. Nothing is damaged in that case, and
    // the operation may succeed later. Only the ledger and the arbiter's records set this flag.
    bool is_shortage = false;
};

// Holds either a value or an Error, and converts to true if it holds a value. Accessing the
// alternative that it does not hold throws std::bad_variant_access.
template <typename T> class [[nodiscard]] Result {
  public:
    Result(T value) : value_or_error_(std::move(value)) {}  // NOLINT(google-explicit-constructor)
    Result(Error error)
        : value_or_error_(std::move(error)) {}  // NOLINT(google-explicit-constructor)
    explicit operator bool() const { return value_or_error_.index() == 0; }
    T& operator*() { return std::get<0>(value_or_error_); }
    const T& operator*() const { return std::get<0>(value_or_error_); }
    T* operator->() { return &std::get<0>(value_or_error_); }
    const T* operator->() const { return &std::get<0>(value_or_error_); }
    const std::string& error() const { return std::get<1>(value_or_error_).text; }

  private:
    std::variant<T, Error> value_or_error_;
};

// The result of an operation that has no value. It converts to true on success, which is also its
// default state. Accessing the error of a success throws std::bad_optional_access.
template <> class [[nodiscard]] Result<void> {
  public:
    Result() = default;
    Result(Error error) : error_(std::move(error)) {}  // NOLINT(google-explicit-constructor)
    explicit operator bool() const { return !error_; }
    const std::string& error() const { return error_.value().text; }
    // Returns the complete Error, for passing it on.
    Error& failure() { return error_.value(); }
    const Error& failure() const { return error_.value(); }

  private:
    std::optional<Error> error_;
};

}  // namespace assent
