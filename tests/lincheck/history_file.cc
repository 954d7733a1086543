// Parses and validates history files.
#include "history_file.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

namespace assent::lincheck {
namespace {

using Json = nlohmann::json;

// The JSON fields of one operation. All methods throw Failure for invalid input.
class Fields {
  public:
    explicit Fields(const std::string& line) : json_(Json::parse(line, nullptr, false)) {
        if (!json_.is_object()) throw Failure("the line is not a JSON object");
    }

    template <typename T> T required(const char* name) const {
        auto value = optional<T>(name);
        if (!value) throw Failure(fmt::format("the field \"{}\" is missing", name));
        return *value;
    }
    // Treats null like a missing field.
    template <typename T> std::optional<T> optional(const char* name) const {
        const auto it = json_.find(name);
        if (it == json_.end() || it->is_null()) return {};
        const bool has_expected_type = std::is_same_v<T, std::string> ? it->is_string()
                                       : std::is_same_v<T, bool>      ? it->is_boolean()
                                                                      : it->is_number_integer();
        if (!has_expected_type)
            throw Failure(fmt::format("the field \"{}\" has the wrong type", name));
        return it->get<T>();
    }

  private:
    Json json_;
};

template <typename T>
T parse_enum(const Fields& fields, const char* name,
             std::initializer_list<std::pair<const char*, T>> choices) {
    const auto text = fields.required<std::string>(name);
    for (const auto& [known, value] : choices) {
        if (text == known) return value;
    }
    throw Failure(fmt::format("the field \"{}\" has the invalid value \"{}\"", name, text));
}

Operation read_operation(const Fields& fields) {
    Operation operation;
    operation.client = fields.required<uint64_t>("client");
    operation.kind = parse_enum<OpKind>(
        fields, "op",
        {{"put", OpKind::put}, {"get", OpKind::get}, {"del", OpKind::del}, {"cas", OpKind::cas}});
    operation.key = fields.required<std::string>("key");
    operation.value = fields.optional<std::string>("value");
    operation.old_value = fields.optional<std::string>("old");
    operation.invoked_us = fields.required<int64_t>("invoked_us");
    operation.outcome = parse_enum<Outcome>(fields, "outcome",
                                            {{"confirmed", Outcome::confirmed},
                                             {"unknown", Outcome::unknown},
                                             {"cancelled", Outcome::cancelled},
                                             {"failed", Outcome::cancelled}});
    if (operation.outcome == Outcome::confirmed)
        operation.returned_us = fields.required<int64_t>("returned_us");
    operation.found = fields.optional<bool>("found");
    operation.result = fields.optional<std::string>("result");
    operation.swapped = fields.optional<bool>("swapped");
    if (operation.result && !operation.found) operation.found = true;
    return operation;
}

void validate_operation(const Operation& operation) {
    if (operation.kind == OpKind::put && !operation.value) throw Failure("a put needs a \"value\"");
    if (operation.outcome != Outcome::confirmed) return;
    if (operation.returned_us < operation.invoked_us)
        throw Failure("the operation returned before it was invoked");
    if (operation.kind == OpKind::get && !operation.found)
        throw Failure("a confirmed get needs \"found\" or \"result\"");
    if (operation.kind != OpKind::del && operation.found &&
        *operation.found != operation.result.has_value())
        throw Failure("\"found\" and \"result\" contradict each other");
}

}  // namespace

Result<void> read_history(std::istream& in, const std::string& name, History& history) {
    std::string line;
    for (size_t number = 1; std::getline(in, line); ++number) {
        if (line.empty()) continue;
        try {
            Operation operation = read_operation(Fields(line));
            validate_operation(operation);
            history.push_back(std::move(operation));
        } catch (const Failure& failure) {
            return Error{fmt::format("{}, line {}: {}", name, number, failure.what())};
        }
    }
    if (in.bad()) return Error{fmt::format("cannot read {}", name)};
    return {};
}

}  // namespace assent::lincheck
