#include "diagnosis/status_value.h"

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>

namespace assent::diagnosis {

StatusValue StatusValue::parse(const std::string& json) {
    auto parsed =
        std::make_shared<const nlohmann::json>(nlohmann::json::parse(json, nullptr, false));
    return parsed->is_object() ? StatusValue(std::move(parsed)) : StatusValue();
}

StatusValue::operator bool() const { return json_ && !json_->is_null(); }

StatusValue StatusValue::operator[](const char* name) const {
    if (!json_) return {};
    const auto found = json_->find(name);
    return found == json_->end() ? StatusValue() : StatusValue({json_, &*found});
}

std::vector<StatusValue> StatusValue::items() const {
    std::vector<StatusValue> elements;
    if (!json_ || !json_->is_array()) return elements;
    for (const nlohmann::json& item : *json_) elements.push_back(StatusValue({json_, &item}));
    return elements;
}

std::string StatusValue::as_string() const {
    return json_ && json_->is_string() ? json_->get<std::string>() : std::string();
}

Number StatusValue::as_number() const {
    if (json_ && json_->is_boolean()) return double(as_uint());
    return json_ && json_->is_number() ? Number(json_->get<double>()) : Number();
}

uint64_t StatusValue::as_uint() const {
    if (json_ && json_->is_boolean()) return json_->get<bool>();
    return json_ && json_->is_number_unsigned() ? json_->get<uint64_t>() : 0;
}

std::vector<Member> list_members(const StatusValue& status) {
    std::map<uint64_t, Member> by_node;
    for (const bool is_voter : {true, false}) {
        for (const StatusValue& row : status[is_voter ? "voters" : "observers"].items()) {
            Member& member = by_node[row["node"].as_uint()];
            if (!member.row || (row["present"].is_true() && !member.row["present"].is_true()))
                member = {row["node"].as_uint(), is_voter, row};
        }
    }
    std::vector<Member> members;
    members.reserve(by_node.size());
    for (auto& [node, member] : by_node) members.push_back(std::move(member));
    return members;
}

bool has_node(const StatusValue& nodes, uint64_t node) {
    return std::ranges::any_of(nodes.items(), [node](const StatusValue& element) {
        return element.as_uint() == node;
    });
}

}  // namespace assent::diagnosis
