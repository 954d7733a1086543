// The exceptions of the C++ interfaces, which all derive from assent::Error. Each class from
// Refused to Fatal stands for one assent_call_status_t. Mistakes in the use of an interface throw
// the standard std::logic_error or std::invalid_argument instead.
#ifndef ASSENT_ERRORS_HPP
#define ASSENT_ERRORS_HPP

#include <assent/machine.h>

#include <stdexcept>
#include <string>

namespace assent {
inline namespace errors {  // keeps these symbols distinct from the library's internal ones

// The base class of all errors of handles, calls and replicas.
class Error : public std::runtime_error {
  public:
    Error(assent_call_status_t status, int exit_code, const std::string& message,
          assent_cause_t cause = ASSENT_CAUSE_NONE)
        : std::runtime_error(message), status_(status), exit_code_(exit_code), cause_(cause) {}

    assent_call_status_t status() const { return status_; }
    // Returns the exit code that a program should use for this error, as listed in assentctl(8).
    // It is never 0.
    int exit_code() const { return exit_code_; }
    // Returns the cause, on which a program can branch. Unless a specific cause is known, this is
    // the generic cause of the exit code.
    assent_cause_t cause() const { return cause_ ? cause_ : assent_cause_t(exit_code_); }

  private:
    assent_call_status_t status_;
    int exit_code_;
    assent_cause_t cause_;
};

// A function of `<assent/assent.h>` has failed. The status is ASSENT_CALL_NOT_DONE. The exit code
// is 1 unless libassent has reported a more specific code.
class LibraryError : public Error {
  public:
    LibraryError(cs_error_t error, const std::string& message, int exit_code = 1,
                 assent_cause_t cause = ASSENT_CAUSE_NONE)
        : Error(ASSENT_CALL_NOT_DONE, exit_code, message, cause), error_(error) {}

    cs_error_t error() const { return error_; }

  private:
    cs_error_t error_;
};

// The method refused the call because of its arguments or the state. A method must throw this
// before it changes anything, because changes are not undone. Programs distinguish refusals by
// their names (at most 64 bytes), or by derived classes; see Methods::add_refusal().
class Refused : public Error {
  public:
    Refused(const std::string& name, const std::string& message)
        : Error(ASSENT_CALL_REFUSED, 108, message), name_(name) {}

    const std::string& name() const { return name_; }

  private:
    std::string name_;
};

// The base class of the errors that have nothing but a status and a default exit code.
template <assent_call_status_t kStatus, int kExitCode> struct ErrorWithStatus : Error {
    explicit ErrorWithStatus(const std::string& message, int exit_code = kExitCode,
                             assent_cause_t cause = ASSENT_CAUSE_NONE)
        : Error(kStatus, exit_code, message, cause) {}
};

// The method is unknown or its arguments are malformed, so nothing ran.
struct Invalid : ErrorWithStatus<ASSENT_CALL_INVALID, 65> {
    using ErrorWithStatus::ErrorWithStatus;
};

// The command needs a version of the application that not all voters run, so it did not run.
struct Unsupported : ErrorWithStatus<ASSENT_CALL_UNSUPPORTED, 78> {
    using ErrorWithStatus::ErrorWithStatus;
};

// The method threw an exception other than Refused. The changes that it made before then remain.
struct Failed : ErrorWithStatus<ASSENT_CALL_FAILED, 1> {
    using ErrorWithStatus::ErrorWithStatus;
};

// The method ran, but its result is too large, is no longer known, or has an unexpected type.
struct NoResult : ErrorWithStatus<ASSENT_CALL_NO_RESULT, 1> {
    using ErrorWithStatus::ErrorWithStatus;
};

// The client's membership or fencing number has ended, so the command did not run.
struct Fenced : ErrorWithStatus<ASSENT_CALL_FENCED, 108> {
    using ErrorWithStatus::ErrorWithStatus;
};

// The call did not reach the replicas and had no effect, so it is safe to retry.
struct NotDone : ErrorWithStatus<ASSENT_CALL_NOT_DONE, 1> {
    using ErrorWithStatus::ErrorWithStatus;
};

// The command timed out, and may or may not take effect.
struct OutcomeUnknown : ErrorWithStatus<ASSENT_CALL_OUTCOME_UNKNOWN, 112> {
    using ErrorWithStatus::ErrorWithStatus;
};

// A replica cannot start or continue. A command may throw this to stop its replica after a failure
// that the other replicas may not share. std::bad_alloc has the same effect.
struct Fatal : ErrorWithStatus<ASSENT_CALL_FATAL, 1> {
    using ErrorWithStatus::ErrorWithStatus;
};

// A condition of a Store's transaction does not hold, so nothing was changed.
struct CompareFailed : Error {
    explicit CompareFailed(const std::string& message) : Error(ASSENT_CALL_REFUSED, 108, message) {}
};

// A Lock was not acquired within its timeout, because it is in use.
struct LockTaken : Error {
    explicit LockTaken(const std::string& message)
        : Error(ASSENT_CALL_REFUSED, 108, message, ASSENT_CAUSE_LOCK_HELD) {}
};

// A Lock is no longer held. A transaction that throws this has changed nothing.
struct LockLost : Error {
    explicit LockLost(const std::string& message)
        : Error(ASSENT_CALL_FENCED, 109, message, ASSENT_CAUSE_LEASE_ENDED) {}
};

// A KeyWatch cannot continue, because its position has been compacted or the group was restored
// from a backup. Scan the keys again, and start a new watch.
struct PositionLost : Error {
    explicit PositionLost(const std::string& message) : Error(ASSENT_CALL_NOT_DONE, 105, message) {}
};

}  // namespace errors
}  // namespace assent

#endif
