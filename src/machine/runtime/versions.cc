#include "machine/runtime/versions.h"

#include <fmt/format.h>

#include "machine/runtime/fatal_error.h"
#include "machine/runtime/protocol.h"

namespace assent::machine {

namespace {

using schema::EncodingError;

void require_parameter(bool is_valid, const std::string& message) {
    if (!is_valid) throw FatalError(message, CS_ERR_INVALID_PARAM);
}

// An author who overrides such a command easily forgets to repeat its settings.
void require_internal_commands_hidden(const MachineClass& older, const MachineClass& newer) {
    for (const pb::MachineMethod& method : older.methods) {
        const std::optional<size_t> found = newer.find_method(method.name());
        if (method.kind() != ASSENT_METHOD_INTERNAL || !found ||
            newer.methods[*found].kind() != ASSENT_METHOD_COMMAND)
            continue;
        throw FatalError(
            fmt::format("version {} would let clients call the internal command '{}'. Mark it as "
                        "internal again, and give a command for clients another name",
                        newer.type.version, method.name()),
            CS_ERR_NOT_SUPPORTED);
    }
}

void remove_node(google::protobuf::RepeatedField<uint32_t>& nodes, uint32_t node) {
    nodes.erase(std::remove(nodes.begin(), nodes.end(), node), nodes.end());
}

}  // namespace

MachineClass::MachineClass(const assent_machine_type_t& source) try
    : type(source),
      schema({static_cast<const char*>(source.schema), source.schema ? source.schema_length : 0}) {
    type.version = std::max(type.version, 1u);
    if (schema.methods().size() != type.method_count)
        throw EncodingError("it does not list all methods");
    require_parameter(type.check_arguments && type.execute && type.create && type.save &&
                          type.load && (type.upgrade || !type.previous) &&
                          (type.methods || !type.method_count),
                      "the state machine's type lacks its methods or a required callback");
    for (size_t i = 0; i < type.method_count; ++i) {
        const assent_method_t& declared = type.methods[i];
        const std::string name = declared.name ? declared.name : "";
        require_parameter(!name.empty() && name.size() <= kMaxNameBytes,
                          fmt::format("the method name '{}' must have 1 to {} bytes", name,
                                      kMaxNameBytes));
        require_parameter(methods_by_name.emplace(name, i).second,
                          fmt::format("two methods have the name '{}'", name));
        require_parameter(declared.kind >= ASSENT_METHOD_COMMAND &&
                              declared.kind <= ASSENT_METHOD_INTERNAL,
                          fmt::format("the method '{}' has an invalid kind", name));
        require_parameter(!(declared.flags & ~kKnownMethodFlags),
                          fmt::format("the method '{}' has an unknown flag", name));
        pb::MachineMethod& method = methods.emplace_back();
        method.set_name(name);
        method.set_kind(declared.kind);
        method.set_flags(declared.flags);
        if (declared.signature) method.set_signature(declared.signature);
    }
} catch (const EncodingError& error) {
    throw FatalError(fmt::format("the state machine's schema is invalid: {}", error.what()),
                     CS_ERR_INVALID_PARAM);
}

std::optional<size_t> MachineClass::find_method(std::string_view name) const {
    const auto found = methods_by_name.find(name);
    return found == methods_by_name.end() ? std::nullopt : std::optional(found->second);
}

pb::MachineVersion MachineClass::describe() const {
    pb::MachineVersion description;
    description.set_version(type.version);
    description.set_schema(schema.bytes());
    return description;
}

Versions::Versions(const assent_machine_type_t& newest) {
    const MachineClass* newer = nullptr;
    for (const assent_machine_type_t* type = &newest; type; type = type->previous) {
        const uint32_t version = std::max(type->version, 1u);
        require_parameter(
            !newer || version + 1 == newer->type.version,
            "the version of a class must follow that of its previous class. Check that "
            "the class declares its own version and its own PREVIOUS (Python) or Previous (C++)");
        const MachineClass& older = classes_.try_emplace(version, *type).first->second;
        const Result<void> carried = newer
                                         ? schema::check_carry_over(older.schema, newer->schema,
                                                                    newer->type.has_upgrade_handler)
                                         : Result<void>();
        if (!carried) {
            throw FatalError(
                fmt::format("version {} cannot carry over the state of version {}, because {}. A "
                            "class lists its discards in DISCARDS (Python) or with discard() (C++)",
                            newer->type.version, version, carried.error()),
                CS_ERR_NOT_SUPPORTED);
        }
        if (newer) require_internal_commands_hidden(older, *newer);
        newer = &older;
    }
    activate(newest_class().type.version, {});
}

bool Versions::has_newer_replica(const std::set<uint32_t>* running) const {
    const auto matters = [running](uint32_t node) { return !running || running->contains(node); };
    return std::ranges::any_of(announced_, [&](const auto& item) {
        return std::ranges::any_of(item.second.nodes(), matters) ||
               std::ranges::any_of(item.second.differing_nodes(), matters);
    });
}

// The active class can have queries that were added after the group had recorded its schema.
std::set<std::string> Versions::list_broken_methods(uint32_t version) const {
    const auto found = announced_.find(version);
    if (found == announced_.end()) return {};
    const schema::Schema newer(found->second.schema());
    std::set<std::string> broken;
    for (const schema::Schema* older : {&group_schema(), &active_->schema})
        for (const std::string& text : schema::list_broken_methods(*older, newer))
            broken.insert(text);
    return broken;
}

const pb::MachineVersion* Versions::find_target(uint32_t version,
                                                const std::set<uint32_t>* running) const {
    const auto found = announced_.find(version);
    if (found == announced_.end() || found->second.nodes().empty()) return nullptr;
    const auto matters = [running](uint32_t node) { return !running || running->contains(node); };
    return std::ranges::any_of(found->second.differing_nodes(), matters) ? nullptr : &found->second;
}

bool Versions::has_upgrade_handler(uint32_t version) const {
    return std::any_of(classes_.upper_bound(group_version()), classes_.upper_bound(version),
                       [](const auto& item) { return item.second.type.has_upgrade_handler; });
}

bool Versions::changes_fields(uint32_t version) const {
    return std::any_of(classes_.upper_bound(group_version()), classes_.upper_bound(version),
                       [this](const auto& item) {
                           const schema::Schema& newer = item.second.schema;
                           return !newer.discards().empty() ||
                                  !schema::check_change(active_->schema.state(), newer.state(),
                                                        schema::Change::widening, "");
                       });
}

// ---- The replicated state

const MachineClass& Versions::require_class(uint32_t version) const {
    if (const auto found = classes_.find(version); found != classes_.end()) return found->second;
    const uint32_t newest = newest_class().type.version;
    throw ClassMismatch(
        fmt::format("the group's data needs version {} of the application, but this program is "
                    "version {}{}; the data is intact",
                    version, newest,
                    version > newest ? ". Start the newer program"
                                     : " and lacks the older class. Name that class in PREVIOUS "
                                       "(Python) or Previous (C++), or start the older program"));
}

void Versions::create_group(uint32_t version) {
    is_version_assumed_ = version == 0;
    if (version) activate(version, {});
}

// A later announcement replaces an earlier one, so that the author can correct an unused version.
// The switch then waits for the nodes that run the earlier build, because it would stop them.
void Versions::announce(const pb::MachineVersion& program, uint32_t node) {
    constexpr size_t kMaxAnnouncedVersions = 8;
    if (std::exchange(is_version_assumed_, false) && program.version() != group_version()) {
        throw ClassMismatch(
            fmt::format("the group was created with version {} of the application, "
                        "but this replica has run its first write with version {}. "
                        "Empty the replica's directory, and start version {}",
                        program.version(), group_version(), program.version()));
    }
    if (program.version() == group_version() && !group_schema_)
        activate(group_version(), program.schema());
    for (auto& [version, announced] : announced_) {
        remove_node(*announced.mutable_nodes(), node);
        remove_node(*announced.mutable_differing_nodes(), node);
    }
    if (program.version() <= group_version()) return;
    pb::MachineVersion& announced = announced_[program.version()];
    if (!announced.nodes().empty() &&
        !schema::check_same_version(schema::Schema(announced.schema()),
                                    schema::Schema(program.schema()))) {
        announced.mutable_differing_nodes()->MergeFrom(announced.nodes());
        announced.clear_nodes();
    }
    announced.set_version(program.version());
    announced.set_schema(program.schema());
    announced.add_nodes(node);
    if (announced_.size() > kMaxAnnouncedVersions) announced_.erase(announced_.begin());
}

void Versions::advance_towards(uint32_t target) {
    const uint32_t version = classes_.upper_bound(group_version())->first;
    activate(version, version == target ? announced_[version].schema() : "");
}

void Versions::save(pb::MachineState& state) const {
    state.set_version(group_version());
    if (group_schema_) state.set_schema(group_schema_->bytes());
    for (const auto& [version, announced] : announced_) *state.add_announced() = announced;
}

void Versions::load(const pb::MachineState& state) {
    announced_.clear();
    for (const pb::MachineVersion& saved : state.announced()) announced_[saved.version()] = saved;
    is_version_assumed_ = false;
    activate(state.version(), state.schema());
}

void Versions::activate(uint32_t version, std::string_view group_schema) try {
    active_ = &require_class(version);
    group_schema_ =
        group_schema.empty() ? nullptr : std::make_unique<const schema::Schema>(group_schema);
    announced_.erase(announced_.begin(), announced_.upper_bound(version));
    may_have_other_defaults_ = group_schema_ && group_schema != active_->schema.bytes();
    if (!may_have_other_defaults_) return;
    const Result<void> same = schema::check_same_version(*group_schema_, active_->schema);
    if (same) return;
    throw ClassMismatch(
        fmt::format("this program's class of version {} differs from the group's, because {}. "
                    "Restore that class and the types that it uses, and make the change in a new "
                    "class with version {}. The data is intact",
                    version, same.error(), version + 1));
} catch (const EncodingError& error) {
    throw FatalError(
        fmt::format("the group's schema is unreadable: {}. Upgrade libassent", error.what()));
}

std::optional<std::string> Versions::complete_arguments(size_t method,
                                                        std::string_view arguments) const try {
    const schema::Method& own = active_->schema.methods()[method];
    if (!may_have_other_defaults_ || own.is_query) return std::nullopt;
    return schema::add_defaults(arguments, group_schema_->find_method(own.name)->parameters);
} catch (const EncodingError&) {
    // The application's decoder reports a malformed value.
    return std::nullopt;
}

}  // namespace assent::machine
