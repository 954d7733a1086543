// Maps the names of CPG groups to those of assent's groups. See assent_porting(7).
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <string>

namespace assent::wire {

constexpr size_t kMaxCpgNameBytes = 128;

// Returns the group that serves the CPG group `name`. Existing groups depend on the result, so it
// must never change.
inline std::string map_cpg_name(std::string name) {
    name.erase(name.find_last_not_of('\0') + 1);
    // The hash is FNV-1a.
    uint32_t hash = 2'166'136'261;
    for (char& byte : name) {
        if (byte >= 'A' && byte <= 'Z') byte = char(byte - 'A' + 'a');
        if ((byte < 'a' || byte > 'z') && (byte < '0' || byte > '9') && byte != '_') byte = '-';
        hash = (hash ^ uint8_t(byte)) * 16'777'619;
    }
    if (name.empty() || name[0] < 'a') name = "cpg-" + name;
    return name.size() <= 32 ? name : fmt::format("{}-{:08x}", name.substr(0, 23), hash);
}

}  // namespace assent::wire
