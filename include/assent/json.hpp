// A JSON value for state machines. <assent/machine.hpp> includes this file.
#ifndef ASSENT_JSON_HPP
#define ASSENT_JSON_HPP

#include <cstdint>
#include <map>
#include <string>
#include <variant>
#include <vector>

namespace assent {

// Any JSON value, for a field, an argument or a result whose structure only the clients know. Use
// it like a std::variant, in which std::monostate is null:
//
//     assent::Json job = assent::Json::Object{{"to", "ann"}, {"copies", 2}};
//     auto copies = std::get<int64_t>(std::get<assent::Json::Object>(job).at("copies"));
//
// In an argument, numbers must be finite, and strings must be UTF-8.
struct Json : std::variant<std::monostate, bool, int64_t, double, std::string, std::vector<Json>,
                           std::map<std::string, Json>> {
    // The alternative for a JSON array.
    using Array = std::vector<Json>;
    // The alternative for a JSON object.
    using Object = std::map<std::string, Json>;
    using variant::variant;
};

}  // namespace assent

#endif
