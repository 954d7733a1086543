// String formatting for the core's types. These functions are too slow for the write path.
#pragma once

#include <fmt/format.h>

#include <ostream>

#include "common/status/names.h"
#include "consensus/core/types.h"

namespace assent {

template <typename Tag, typename Rep>
std::ostream& operator<<(std::ostream& out, const Number<Tag, Rep>& n) {
    return out << n.value;
}
inline std::ostream& operator<<(std::ostream& out, const Position& p) {
    return out << to_string(p);
}

// Returns the nodes' names with `separator` between them.
inline std::string join_node_names(const std::vector<NodeId>& nodes, const char* separator) {
    std::string text;
    for (const NodeId node : nodes)
        text += fmt::format("{}{}", text.empty() ? "" : separator, status::node_name(node.value));
    return text;
}

// Describes a list of nodes, for example "alpha", "node 1" or "nodes alpha, gamma".
inline std::string describe(const std::vector<NodeId>& nodes) {
    if (nodes.size() == 1) return status::LocalNames::get().describe(nodes.front().value);
    return "nodes " + join_node_names(nodes, ", ");
}

}  // namespace assent

// Formats an Epoch, Index or any other Number except NodeId like its underlying integer.
template <typename Tag, typename Rep>
struct fmt::formatter<assent::Number<Tag, Rep>> : fmt::formatter<Rep> {
    auto format(const assent::Number<Tag, Rep>& number, fmt::format_context& context) const {
        return fmt::formatter<Rep>::format(number.value, context);
    }
};

// Formats a NodeId as the node's name. Without a name, "{}" yields "2", and "{:node}", which is
// meant for sentences, yields "node 2". Format its `value` wherever the ID itself matters.
template <> struct fmt::formatter<assent::NodeId> {
    bool is_in_sentence = false;

    constexpr auto parse(fmt::format_parse_context& context) {
        constexpr std::string_view kSpecifier = "node";
        is_in_sentence = std::string_view(context.begin(), context.end()).starts_with(kSpecifier);
        return context.begin() + (is_in_sentence ? kSpecifier.size() : 0);
    }
    auto format(assent::NodeId node, fmt::format_context& context) const {
        const assent::status::Names names = assent::status::LocalNames::get();
        return fmt::format_to(context.out(), "{}",
                              is_in_sentence ? names.describe(node.value) : names.name(node.value));
    }
};

// Formats a Position like to_string() does.
template <> struct fmt::formatter<assent::Position> : fmt::formatter<fmt::string_view> {
    auto format(const assent::Position& position, fmt::format_context& context) const {
        return fmt::formatter<fmt::string_view>::format(assent::to_string(position), context);
    }
};
