// The exception with which a replica or a state machine stops.
#pragma once

#include <corosync/corotypes.h>

#include <stdexcept>
#include <string>

namespace assent::machine {

class FatalError : public std::runtime_error {
  public:
    // `error` is the code that the function of the C interface returns.
    explicit FatalError(const std::string& message, cs_error_t error = CS_ERR_LIBRARY)
        : std::runtime_error(message), error_(error) {}
    cs_error_t error() const { return error_; }

  private:
    cs_error_t error_;
};

// This program's classes cannot serve the group's version. No write is to blame.
class ClassMismatch : public FatalError {
  public:
    explicit ClassMismatch(const std::string& message)
        : FatalError(message, CS_ERR_NOT_SUPPORTED) {}
};

// The group has committed a switch of the version, but this replica has failed to perform it. The
// state is undefined until a snapshot replaces it.
class SwitchFailure : public FatalError {
  public:
    using FatalError::FatalError;
};

}  // namespace assent::machine
