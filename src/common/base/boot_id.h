// An identifier that is unique to one boot of one machine.
#pragma once

#include <cstdint>
#include <fstream>
#include <string>

namespace assent {

// Returns a hash of the kernel's boot ID, or 0 if the ID cannot be read. Do not change the hash
// function, because programs of different versions compare the results.
inline uint64_t boot_id() {
    std::string text;
    if (!std::getline(std::ifstream("/proc/sys/kernel/random/boot_id"), text) || text.empty())
        return 0;
    uint64_t id = 0xcbf29ce484222325;  // FNV-1a
    for (const char c : text) id = (id ^ uint8_t(c)) * 0x100000001b3;
    return id;
}

}  // namespace assent
