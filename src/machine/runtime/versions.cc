#include "machine/runtime/versions.h"

#include <fmt/format.h>

#include "machine/runtime/fatal_error.h"
#include "machine/runtime/output.h"

namespace assent::machine {

namespace {

using schema::EncodingError;

std::unique_ptr<const schema::Schema> parse_program_schema(const assent_machine_type_t& type) try {
    auto parsed = std::make_unique<const schema::Schema>(
        std::string_view(static_cast<const char*>(type.schema),
                         type.schema ? type.schema_length : 0));
    if (parsed->methods().size() != type.method_count)
        throw EncodingError("it does not list all methods");
    return parsed;
} catch (const EncodingError& error) {
    throw FatalError(fmt::format("the state machine's schema is invalid: {}", error.what()),
                     CS_ERR_INVALID_PARAM);
}

// The application's decoder reports a malformed value.
template <typename Convert> std::optional<std::string> try_conversion(const Convert& convert) try {
    return convert();
} catch (const EncodingError&) {
    return std::nullopt;
}

bool has_same_fields(const std::string& first_schema, const std::string& second_schema) {
    const schema::Comparison comparison =
        schema::compare_types(schema::Schema(first_schema).state(),
                              schema::Schema(second_schema).state(), "");
    return comparison.conflict.empty() && comparison.changed_field.empty();
}

void remove_node(google::protobuf::RepeatedField<uint32_t>& nodes, uint32_t node) {
    nodes.erase(std::remove(nodes.begin(), nodes.end(), node), nodes.end());
}

}  // namespace

Versions::Versions(const assent_machine_type_t& type)
    : program_version_(std::max(type.version, 1u)), program_schema_(parse_program_schema(type)) {
    adopt_schema({});
}

pb::MachineVersion Versions::describe_program() const {
    pb::MachineVersion program;
    program.set_version(program_version_);
    program.set_schema(program_schema_->bytes());
    return program;
}

// ---- The replicated state

// A later announcement replaces an earlier one, so that the author can correct a version on trial.
// The switch then waits for the nodes that run the earlier build, because it would stop them.
void Versions::announce(const pb::MachineVersion& program, uint32_t node) {
    constexpr size_t kMaxAnnouncedVersions = 8;
    if (program.version() == group_version_ && !group_schema_) adopt_schema(program.schema());
    for (auto& [version, announced] : announced_) {
        remove_node(*announced.mutable_nodes(), node);
        remove_node(*announced.mutable_differing_nodes(), node);
    }
    if (program.version() <= group_version_) return;
    pb::MachineVersion& announced = announced_[program.version()];
    if (!announced.nodes().empty() && !has_same_fields(announced.schema(), program.schema())) {
        announced.mutable_differing_nodes()->MergeFrom(announced.nodes());
        announced.clear_nodes();
    }
    announced.set_version(program.version());
    announced.set_schema(program.schema());
    announced.add_nodes(node);
    if (announced_.size() > kMaxAnnouncedVersions) announced_.erase(announced_.begin());
}

bool Versions::has_newer_replica() const {
    return std::ranges::any_of(announced_, [](const auto& item) {
        return !item.second.nodes().empty() || !item.second.differing_nodes().empty();
    });
}

// A new group has no schema yet. It switches without an announcement, because its first command may
// precede the joins of the replicas.
uint32_t Versions::choose_version(uint32_t voters_version) const {
    if (is_held_ || voters_version <= group_version_) return group_version_;
    const auto found = announced_.find(voters_version);
    const bool is_agreed = found != announced_.end() && found->second.differing_nodes().empty() &&
                           !found->second.nodes().empty();
    return !group_schema_ || is_agreed ? voters_version : group_version_;
}

void Versions::switch_to(uint32_t version) {
    require_program_version(version);
    const std::string bytes = announced_[version].schema();
    if (group_schema_ && !bytes.empty()) require_announced_defaults(schema::Schema(bytes));
    group_version_ = version;
    announced_.erase(announced_.begin(), announced_.upper_bound(version));
    adopt_schema(bytes);
}

void Versions::require_announced_defaults(const schema::Schema& announced) const {
    const schema::Comparison comparison =
        schema::compare_types(group_schema_->state(), announced.state(),
                              program_schema_->state().name);
    for (const auto& [path, value] : comparison.added_defaults) {
        const auto own = state_comparison_.added_defaults.find(path);
        if (own == state_comparison_.added_defaults.end() || own->second == value) continue;
        throw FatalError(
            fmt::format("the default of the new field {} differs between the replicas. Make it a "
                        "constant, and set the value in an upgrade handler",
                        path),
            CS_ERR_NOT_SUPPORTED);
    }
}

void Versions::require_program_version(uint32_t version) const {
    if (version <= program_version_) return;
    throw FatalError(fmt::format("the group's data needs version {} of the application, but this "
                                 "program is version {}. Start the newer program; the data is "
                                 "intact",
                                 version, program_version_),
                     CS_ERR_NOT_SUPPORTED);
}

void Versions::save(pb::MachineState& state) const {
    state.set_version(group_version_);
    state.set_is_upgrade_held(is_held_);
    if (group_schema_) state.set_schema(group_schema_->bytes());
    for (const std::string& field : state_comparison_.dropped_fields)
        state.add_missing_fields(field);
    for (const auto& [version, announced] : announced_) *state.add_announced() = announced;
}

void Versions::load(const pb::MachineState& state) {
    require_program_version(state.version());
    if (const std::string problem = explain_missing_fields(state); !problem.empty())
        throw FatalError(problem, CS_ERR_NOT_SUPPORTED);
    group_version_ = state.version();
    is_held_ = state.is_upgrade_held();
    announced_.clear();
    for (const pb::MachineVersion& saved : state.announced()) announced_[saved.version()] = saved;
    adopt_schema(state.schema());
}

std::string Versions::explain_missing_fields(const pb::MachineState& state) const try {
    if (state.missing_fields().empty()) return {};
    const std::vector<std::string> dropped =
        schema::compare_types(schema::Schema(state.schema()).state(), program_schema_->state(), "")
            .dropped_fields;
    for (const std::string& field : state.missing_fields()) {
        if (std::ranges::count(dropped, field)) continue;
        return fmt::format(
            "the saved state lacks the field {}, because a newer program has "
            "dropped it. Start the newer program, or get the state from a node or "
            "a backup that still has the field",
            make_printable(field));
    }
    return {};
} catch (const EncodingError& error) {
    return fmt::format("the saved schema is unreadable: {}. Upgrade libassent", error.what());
}

void Versions::adopt_schema(std::string_view bytes) try {
    group_schema_ = bytes.empty() ? nullptr : std::make_unique<const schema::Schema>(bytes);
    plans_.clear();
    for (const schema::Method& method : program_schema_->methods()) {
        MethodPlan& plan = plans_.emplace_back();
        plan.has_former_names = schema::has_former_names(method.parameters);
        plan.in_group = group_schema_ ? group_schema_->find_method(method.name) : nullptr;
        if (!plan.in_group) continue;
        const schema::Comparison parameters =
            schema::compare_types(plan.in_group->parameters, method.parameters, "");
        plan.has_other_defaults = !method.is_query && parameters.has_other_defaults;
        plan.has_other_parameters = !parameters.is_identical;
        const schema::Comparison results =
            schema::compare_types(*plan.in_group->result, *method.result, "");
        plan.has_other_result = !results.is_identical;
        plan.has_incomplete_result = !results.dropped_fields.empty() || !results.conflict.empty();
    }
    const schema::Type& state = program_schema_->state();
    state_comparison_ = group_schema_
                            ? schema::compare_types(group_schema_->state(), state, state.name)
                            : schema::Comparison();
    require_compatible_state();
} catch (const EncodingError& error) {
    throw FatalError(
        fmt::format("the group's schema is unreadable: {}. Upgrade libassent", error.what()));
}

void Versions::require_compatible_state() const {
    const schema::Comparison& comparison = state_comparison_;
    if (!comparison.conflict.empty()) {
        throw FatalError(
            fmt::format("this program would damage the data of version {}, because {}. Declare the "
                        "former name of a renamed field, or declare the field as dropped. To "
                        "change a type, add a new field and fill it in an upgrade handler. The "
                        "data is intact",
                        group_version_, comparison.conflict),
            CS_ERR_NOT_SUPPORTED);
    }
    // A skipped version may have had to move the data of a field that this program drops.
    const uint32_t oldest = program_schema_->oldest_version()   ? program_schema_->oldest_version()
                            : comparison.dropped_fields.empty() ? 1
                                                                : program_version_ - 1;
    if (group_schema_ && group_version_ < oldest) {
        throw FatalError(
            fmt::format("this program is version {} and cannot upgrade the data of version {}. "
                        "Upgrade to version {} first. If the program drops a field, but still has "
                        "all migrations, declare its oldest version instead. The data is intact",
                        program_version_, group_version_, oldest),
            CS_ERR_NOT_SUPPORTED);
    }
    if (!comparison.changed_field.empty() && program_version_ == group_version_) {
        throw FatalError(
            fmt::format("the field {} differs between this program and the group's, although both "
                        "are version {}. Raise the version of the application to {}. The data is "
                        "intact",
                        comparison.changed_field, group_version_, group_version_ + 1),
            CS_ERR_NOT_SUPPORTED);
    }
}

// ---- Values

std::string Versions::explain_unsupported(std::string_view name, std::optional<size_t> method,
                                          std::string_view arguments, bool is_suspect) const {
    if (!group_schema_) return {};
    const schema::Method* in_group =
        method ? plans_[*method].in_group : group_schema_->find_method(name);
    if (in_group && in_group->is_query) in_group = nullptr;
    if (in_group && method && !is_suspect && !plans_[*method].has_other_parameters) return {};
    std::string part = "that command";
    if (in_group) {
        part = try_conversion([&] {
                   return schema::find_unknown_part(arguments, in_group->parameters);
               }).value_or("");
    }
    if (part.empty()) return {};
    const char* remedy = is_held_ ? "Permit the switch with 'assentctl machine upgrade'"
                         : program_version_ > group_version_ || is_suspect
                             ? "Start the new version on all voters, and wait for the switch"
                             : "Raise the version of the application";
    return fmt::format("the call of '{}' needs {}, which the group's version {} lacks. {}",
                       make_printable(name), make_printable(part), group_version_, remedy);
}

std::optional<std::string> Versions::complete_arguments(size_t method,
                                                        std::string_view arguments) const {
    const MethodPlan& plan = plans_[method];
    if (!plan.has_other_defaults) return std::nullopt;
    return try_conversion(
        [&] { return schema::add_defaults(arguments, plan.in_group->parameters); });
}

std::optional<std::string> Versions::import_arguments(size_t method,
                                                      std::string_view arguments) const {
    if (!plans_[method].has_former_names) return std::nullopt;
    return try_conversion([&] {
        return schema::convert_to_newer(arguments, program_schema_->methods()[method].parameters);
    });
}

std::optional<std::string> Versions::export_arguments(size_t method,
                                                      std::string_view arguments) const {
    const MethodPlan& plan = plans_[method];
    if (!plan.has_other_parameters) return std::nullopt;
    return try_conversion([&] {
        return schema::convert_to_older(arguments, program_schema_->methods()[method].parameters,
                                        plan.in_group->parameters);
    });
}

std::optional<std::string> Versions::export_result(size_t method, std::string_view result) const {
    const MethodPlan& plan = plans_[method];
    if (!plan.has_other_result) return std::nullopt;
    return try_conversion([&] {
        return schema::convert_to_older(result, *program_schema_->methods()[method].result,
                                        *plan.in_group->result);
    });
}

bool Versions::is_result_newer(size_t method, uint32_t version) const {
    if (!version) return false;
    return version < (plans_[method].has_incomplete_result ? program_version_ : group_version_);
}

uint32_t Versions::result_domain() const {
    const bool differs = std::ranges::any_of(plans_, [](const MethodPlan& plan) {
        return plan.has_incomplete_result && !plan.in_group->is_query;
    });
    return differs ? program_version_ : 0;
}

uint32_t Versions::digest_domain() const {
    const bool matches_group = program_version_ == group_version_ ||
                               (group_schema_ && state_comparison_.dropped_fields.empty());
    return matches_group ? 0 : program_version_;
}

std::optional<std::string> Versions::import_state(std::string_view state) const {
    const schema::Type& type = program_schema_->state();
    if (!schema::has_former_names(type)) return std::nullopt;
    return schema::convert_to_newer(state, type);
}

std::string Versions::export_state(std::string_view state, std::string& lost_field) const {
    return schema::convert_state_to_older(state, program_schema_->state(), group_schema_->state(),
                                          lost_field);
}

}  // namespace assent::machine
