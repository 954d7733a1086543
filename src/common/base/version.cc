#include "common/base/version.h"

#include "common/base/version_string.h"

namespace assent {

const char* software_version() { return ASSENT_VERSION; }

}  // namespace assent
