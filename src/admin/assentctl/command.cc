#include "admin/assentctl/command.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <sstream>

namespace assent::ctl {

Parameter& Parameter::record(bool& is_given) {
    store = [&is_given, store_value = store](const std::string& text) {
        is_given = true;
        store_value(text);
    };
    return *this;
}

Parameter& Arguments::add(std::string_view syntax, std::string help, Parameter::Store store,
                          Parameter::Kind kind) {
    const bool is_required = syntax[0] != '-' && syntax[0] != '[';
    if (syntax[0] == '[') syntax = syntax.substr(1, syntax.size() - 2);
    const size_t space = syntax.find(' ');
    return parameters_.emplace_back(
        Parameter{kind, std::string(syntax.substr(0, space)),
                  std::string(space == syntax.npos ? "" : syntax.substr(space + 1)),
                  std::move(help), std::move(store), is_required});
}

Parameter& Arguments::add_flag(const char* names, bool& value, const char* help) {
    const auto store = [&value](const std::string& text) {
        if (text != Parameter::kBareFlag) reject_value(text, "no value");
        value = true;
    };
    return add(names, help, store, Parameter::Kind::flag);
}

Parameter& Arguments::add_text(const char* syntax, std::string& value, const char* help) {
    return add(syntax, add_default(help, value), [&value](const auto& text) { value = text; });
}

Parameter& Arguments::add_list(const char* syntax, std::vector<std::string>& values,
                               const char* help, Parameter::Kind kind) {
    const auto store = [&values](const std::string& text) { values.push_back(text); };
    return add(syntax, help, store, kind);
}

Parameter& Arguments::add_choice(const char* syntax, std::string& value, const char* help,
                                 std::vector<std::string> choices) {
    Parameter& parameter = add(syntax, add_default(help, value), [&value, choices](auto& text) {
        if (!std::ranges::contains(choices, text))
            reject_value(text, fmt::format("one of {}", fmt::join(choices, ", ")));
        value = text;
    });
    if (parameter.placeholder.empty())
        parameter.placeholder = fmt::to_string(fmt::join(choices, "|"));
    return parameter;
}

Parameter& Arguments::add_seconds(const char* syntax, double& value, const char* help, double min,
                                  double max) {
    return add(syntax, add_default(help, value > 0 ? fmt::format("{:g}", value) : ""),
               [&value, min, max](const std::string& text) {
                   if (!parse_number(text, value) || !(value >= min && value <= max))
                       reject_value(text,
                                    fmt::format("a number of seconds from {:g} to {:g}", min, max));
               });
}

Parameter& Arguments::add_node(const char* syntax, std::string& value, const char* help) {
    return add(syntax, help, [&value](const std::string& text) {
        if (!can_name_node(value = text)) reject_value(text, "the name or the ID of a node");
    });
}

bool Arguments::can_name_node(const std::string& text) {
    uint32_t node = 0;
    return text.find_first_not_of("-0123456789") != text.npos || (parse_number(text, node) && node);
}

void Arguments::add_consent(admin::Consent& consent, const std::vector<admin::Check>& checks) {
    add_flag("--dry-run", consent.is_dry_run, "check everything and show the plan, but do nothing");
    add_flag("-y,--yes", consent.is_confirmed, "do not ask for confirmation");
    if (std::ranges::any_of(checks, &admin::Check::can_be_forced)) add_force(consent, checks);
}

Parameter& Arguments::add_force(admin::Consent& consent, const std::vector<admin::Check>& checks) {
    std::set<std::string> names;
    for (const admin::Check& check : checks)
        if (check.can_be_forced()) names.insert(check.name);
    const std::string list = fmt::to_string(fmt::join(names, ", "));
    const auto store = [&consent, names, list](const std::string& text) {
        if (text == Parameter::kBareFlag && names.size() > 1)
            throw Failure("name the checks to override, as in --force=CHECK[,CHECK]: " + list);
        std::istringstream words(text == Parameter::kBareFlag ? list : text);
        for (std::string name; std::getline(words, name, ',');) {
            if (!names.contains(name)) reject_value(name, "the name of a check: " + list);
            consent.forced.insert(name);
        }
    };
    return add("--force",
               names.size() > 1 ? "with =CHECK[,CHECK], override those checks: " + list
                                : "override the check " + list,
               store, Parameter::Kind::flag);
}

void Arguments::reject_value(const std::string& text, const std::string& expected) {
    throw Failure(fmt::format("invalid value \"{}\": expected {}", text, expected),
                  int(ExitCode::usage));
}

std::string Arguments::add_default(const char* help, const std::string& value) {
    return value.empty() ? help : fmt::format("{} (default: {})", help, value);
}

}  // namespace assent::ctl
