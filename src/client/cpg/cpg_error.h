// The exception that the functions of libassent-cpg convert to their error codes.
#pragma once

#include <corosync/corotypes.h>

#include <stdexcept>
#include <string>

namespace assent::cpg {

struct CpgError : std::runtime_error {
    // A program that was written for libcpg prints at most the error code. An error that needs an
    // administrator is therefore also logged.
    enum class Audience { program, administrator };

    CpgError(cs_error_t error_code, const std::string& detail, Audience reader = Audience::program)
        : std::runtime_error(detail), error(error_code), audience(reader) {}

    cs_error_t error;
    Audience audience;
};

}  // namespace assent::cpg
