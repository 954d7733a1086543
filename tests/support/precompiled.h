// The headers that most translation units include. If GoogleTest is installed, clang++ precompiles
// this file (see tools/compile-time.mk). No source file may rely on it.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <google/protobuf/extension_set.h>
#include <google/protobuf/generated_enum_util.h>
#include <google/protobuf/generated_message_util.h>
#include <google/protobuf/repeated_field.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <filesystem>
#include <fstream>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <nlohmann/json.hpp>
#include <optional>
#include <random>
#include <set>
#include <sstream>
#include <string>
#include <thread>
#include <unordered_map>
#include <variant>
#include <vector>

// Nothing calls these functions. They make the compiler instantiate the most common templates once
// for this file, instead of once for each translation unit.
namespace precompiled {

template <typename Json> std::string instantiate_json(const std::string& text) {
    Json json = {{"text", text}, {"number", 1}, {"size", text.size()}, {"id", 1u}, {"flag", true}};
    json["parsed"] = Json::parse(text, nullptr, false);
    json[text] = Json::array({1.0, int64_t(1), std::vector<std::string>(), Json::object()});
    json.push_back(Json::parse(std::string_view(text)));
    for (const auto& item : std::as_const(json).items()) json.erase(item.key());
    for (const Json& element : json) {
        if (element == json || element.contains(text)) return element.template get<std::string>();
    }
    return json.dump(json.value(text, 0) + json.template get<uint64_t>());
}

template <typename T> void instantiate_containers(const T& value) {
    std::vector<T> vector{value};
    vector.push_back(value);
    vector.push_back(T());
    std::sort(vector.begin(), vector.end());
    std::set<T> set{value};
    set.insert(value);
    set.erase(value);
    std::map<T, T> map{{value, value}};
    map[value] = std::optional<T>(value).value_or(value);
    EXPECT_EQ(value, value);
    EXPECT_NE(value, value);
    EXPECT_EQ(vector, std::vector<T>(vector));
}

inline void instantiate_templates(const std::string& text) {
    instantiate_json<nlohmann::json>(text);
    instantiate_json<nlohmann::ordered_json>(text);
    instantiate_containers(fmt::format("{} {} {} {} {} {} {} {}", text, std::string_view(text),
                                       text.c_str(), 1, 1u, int64_t(1), uint64_t(1), 1.0));
    instantiate_containers(uint32_t(1));
    instantiate_containers(uint64_t(1));
}

}  // namespace precompiled
