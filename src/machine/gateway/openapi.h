// Describes the methods of a state machine in the format of OpenAPI 3.1.
#pragma once

#include "machine/calls/requests.h"

namespace assent::gateway {

// Returns the document as JSON text.
std::string generate_openapi(const std::string& group, const calls::Description& description);

}  // namespace assent::gateway
