// Converts a list of strings into the argument vector that exec(3) expects.
#pragma once

#include <string>
#include <vector>

namespace assent {

// Returns a null-terminated array whose pointers are valid for as long as `arguments` is unchanged.
inline std::vector<char*> make_argv(const std::vector<std::string>& arguments) {
    std::vector<char*> argv;
    argv.reserve(arguments.size() + 1);
    for (const std::string& argument : arguments)
        argv.push_back(const_cast<char*>(argument.c_str()));
    argv.push_back(nullptr);
    return argv;
}

}  // namespace assent
