#include "corosync/settings.h"

#include <algorithm>

namespace assent {

namespace {

bool is_list_key(std::string_view key) {
    return key == "groups" || key.ends_with(".status") || key.ends_with(".read") || key.ends_with(".write") ||
           key.ends_with(".admin");
}

}  // namespace

std::vector<std::string> split_list(std::string_view text) {
    constexpr std::string_view kSeparators = ", \t";
    std::vector<std::string> items;
    size_t start = 0;
    while ((start = text.find_first_not_of(kSeparators, start)) != std::string_view::npos) {
        const size_t end = std::min(text.find_first_of(kSeparators, start), text.size());
        items.emplace_back(text.substr(start, end - start));
        start = end;
    }
    return items;
}

std::string normalized_value(std::string_view key, const std::string& value) {
    if (!is_list_key(key)) return value;
    std::string joined;
    for (const std::string& item : split_list(value)) joined += (joined.empty() ? "" : " ") + item;
    return joined;
}

Section normalized_settings(Section settings) {
    for (auto& [key, value] : settings) value = normalized_value(key, value);
    return settings;
}

}  // namespace assent
