#include "machine/runtime/interfaces.h"

#include <fmt/format.h>

#include "machine/runtime/arguments.h"
#include "machine/runtime/fatal_error.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/output.h"

namespace assent::machine {

namespace {

using schema::EncodingError;

constexpr size_t kMaxEarlierVersions = 16;

// Returns whether the arguments start with the header of a MessagePack map.
bool has_named_arguments(const pb::MachineCall& call) {
    const auto tag = uint8_t(call.arguments()[0]);
    return tag >> 4 == 8 || tag == 0xde || tag == 0xdf;
}

bool has_unknown_version(const pb::MachineCall& call) {
    return !call.version() || call.is_version_assumed();
}

std::string list_arguments(const pb::MachineCall& call, const schema::Method& method) {
    return has_named_arguments(call) ? order_arguments(call.arguments(), method) : call.arguments();
}

void refuse_version(const pb::MachineCall& call, uint32_t group_version, std::string_view reason,
                    pb::MachineResult& result) {
    set_failure(
        result, ASSENT_CALL_UNSUPPORTED,
        fmt::format("the call of '{}' needs version {}, but the group is at version {}: {}. {}",
                    make_printable(call.method()), call.version(), group_version, reason,
                    call.version() < group_version
                        ? "Upgrade the client"
                        : "Upgrade all replicas, and run 'assentctl machine upgrade'"));
}

// The reason can quote arbitrary bytes of the arguments.
std::string describe_problem(const EncodingError& error) {
    return detail::is_utf8(error.what()) ? error.what() : make_printable(error.what());
}

}  // namespace

// ---- The replicated state

// The write stays as small as an announcement can be.
void Interfaces::describe_older_classes(pb::MachineWrite& write) const {
    constexpr size_t kMaxBytes = 256 << 10;
    if (versions_.has_group_schema()) return;
    const auto& classes = versions_.classes();
    for (auto older = classes.find(versions_.group_version()); older != classes.begin();) {
        if (write.ByteSizeLong() + (--older)->second.schema.bytes().size() > kMaxBytes) return;
        *write.add_earlier_versions() = older->second.describe();
    }
}

void Interfaces::adopt_older_classes(const pb::MachineWrite& write) {
    if (versions_.has_group_schema()) return;
    for (const pb::MachineVersion& older : write.earlier_versions())
        if (older.version() < versions_.group_version())
            add_version(older.version(), older.schema());
}

void Interfaces::retire_version() {
    add_version(versions_.group_version(), versions_.group_schema().bytes());
}

void Interfaces::add_version(uint32_t version, std::string_view schema) try {
    relations_.clear();
    earlier_.erase(version);
    earlier_.try_emplace(version, schema);
    if (earlier_.size() > kMaxEarlierVersions) earlier_.erase(earlier_.begin());
} catch (const EncodingError& error) {
    throw FatalError(fmt::format("the schema of version {} is unreadable: {}. Upgrade libassent",
                                 version, error.what()));
}

void Interfaces::save(pb::MachineState& state) const {
    for (const auto& [version, schema] : earlier_) {
        pb::MachineVersion& saved = *state.add_earlier_versions();
        saved.set_version(version);
        saved.set_schema(schema.bytes());
    }
}

void Interfaces::load(const pb::MachineState& state) {
    relations_.clear();
    earlier_.clear();
    for (const auto& saved : state.earlier_versions()) add_version(saved.version(), saved.schema());
}

// ---- Calls

const schema::Schema* Interfaces::find_schema(uint32_t version) const {
    if (version > versions_.group_version()) {
        const pb::MachineVersion* target = versions_.find_target(version);
        if (!target) return nullptr;
        if (!announced_ || announced_->bytes() != target->schema()) {
            relations_.clear();
            try {
                announced_.emplace(target->schema());
            } catch (const EncodingError&) {
                return nullptr;
            }
        }
        return &*announced_;
    }
    if (!version || version == versions_.group_version()) return &versions_.group_schema();
    const auto found = earlier_.find(version);
    return found != earlier_.end() ? &found->second : nullptr;
}

const schema::Method* Interfaces::find_method(uint32_t version, std::string_view name,
                                              bool prefers_program) const {
    const auto own = versions_.classes().find(version ? version : versions_.group_version());
    const schema::Schema* schema = prefers_program && own != versions_.classes().end()
                                       ? &own->second.schema
                                       : find_schema(version);
    return schema ? schema->find_method(name) : nullptr;
}

const Interfaces::Relation& Interfaces::relate(uint32_t version, const schema::Method& method,
                                               uint32_t current,
                                               const schema::Method& current_method,
                                               bool is_query) const {
    const auto [known, is_new] = relations_.try_emplace({version, current, is_query, method.name});
    if (!is_new) return known->second;
    return known->second = {version < current ? schema::check_older_caller(method, current_method)
                                              : schema::check_newer_caller(current_method, method),
                            schema::count_stable_parameters(method, current_method)};
}

void Interfaces::require_one_meaning(const pb::MachineCall& call, const schema::Method& method,
                                     bool is_query) const {
    const uint32_t assumed = call.version() ? call.version() : versions_.group_version();
    const size_t count = has_named_arguments(call)
                             ? 0
                             : detail::Reader(call.arguments()).read_size(detail::Item::kArray);
    for (const auto& [version, earlier] : earlier_) {
        const schema::Method* older = earlier.find_method(call.method());
        if (version >= assumed || !older || older->is_internal) continue;
        const Relation& relation = relate(version, *older, assumed, method, is_query);
        if (count > relation.stable_parameters && count <= older->parameters.fields.size()) {
            throw EncodingError(fmt::format(
                "they had another meaning in version {}. Pass them by name, or use a typed call",
                version));
        }
        if (relation.compatibility || is_query) continue;
        const std::string arguments = list_arguments(call, method);
        for (size_t i = 0; const std::string_view value : split_arguments(arguments, method)) {
            const schema::Field& parameter = method.parameters.fields[i++];
            const schema::Field* former = older->parameters.find_field(parameter.name);
            if (!former || value.empty() || value == parameter.default_value) continue;
            const std::string field =
                schema::find_omitted_field(value, *former->type, *parameter.type);
            if (field.empty()) continue;
            throw EncodingError(
                fmt::format("they omit the field '{}', which a client of version {} would erase. "
                            "Pass its value",
                            field, version));
        }
    }
}

// A query uses the program's schemas, because queries can be added without a new version.
std::optional<std::string> Interfaces::translate(const pb::MachineCall& call, bool is_query,
                                                 pb::MachineResult& result) const {
    const uint32_t current = versions_.group_version();
    const bool is_current = !call.version() || call.version() == current;
    const bool is_named = has_named_arguments(call);
    const bool may_be_ambiguous = has_unknown_version(call) && !earlier_.empty();
    if (is_current && !is_named && !may_be_ambiguous) return std::nullopt;
    try {
        const schema::Method* target = find_method(current, call.method(), is_query);
        if (!target && is_current) return std::nullopt;
        if (!target) throw EncodingError("the group's version lacks the method");
        const schema::Method* source =
            is_current ? target : find_method(call.version(), call.method(), is_query);
        if (!source) throw EncodingError("the caller's form of the method is unknown");
        if (may_be_ambiguous) require_one_meaning(call, *source, is_query);
        if (is_current) return list_arguments(call, *target);
        const Relation& relation = relate(call.version(), *source, current, *target, is_query);
        if (!relation.compatibility) throw EncodingError(relation.compatibility.error());
        return translate_arguments(list_arguments(call, *source), *source, *target);
    } catch (const EncodingError& error) {
        if (is_current) {
            set_failure(result, ASSENT_CALL_INVALID,
                        fmt::format("invalid arguments for {}: {}", call.method(),
                                    describe_problem(error)));
        } else {
            refuse_version(call, current, describe_problem(error), result);
        }
        return std::nullopt;
    }
}

void Interfaces::adapt_result(const pb::MachineCall& call, pb::MachineResult& result) const {
    const uint32_t caller = call.version() ? call.version() : versions_.group_version();
    const uint32_t version = result.version();
    if (caller == version) result.clear_version();
    if (caller == version || result.status() != ASSENT_CALL_OK) return;
    const schema::Method* expected = find_method(caller, call.method());
    const schema::Method* actual = find_method(version, call.method());
    if (!expected || !actual) return;
    if (expected->result->kind == schema::Kind::nil) return result.set_value("\xc0");
    const Result<void> readable =
        schema::check_change(*actual->result, *expected->result,
                             caller < version ? schema::Change::dropped_fields
                                              : schema::Change::added_fields,
                             "result");
    if (readable) return;
    set_failure(
        result, ASSENT_CALL_NO_RESULT,
        fmt::format("the command has run in version {}, but version {} cannot read its result, "
                    "because {}. Use a query to check its effect",
                    version, caller, readable.error()));
}

uint64_t Interfaces::hash_call(const pb::MachineCall& call) const {
    try {
        const schema::Method* method = find_method(call.version(), call.method());
        if (method) return hash_meaning(list_arguments(call, *method), *method);
    } catch (const EncodingError&) {
        // Such a call does not run.
    }
    return hash_bytes(call.arguments(), hash_bytes(call.method()));
}

std::vector<uint64_t> Interfaces::list_former_hashes(const pb::MachineCall& call) const {
    std::vector<uint64_t> hashes;
    const auto add = [&](const schema::Method& method, const auto& make_arguments) {
        try {
            hashes.push_back(hash_meaning(make_arguments(), method));
        } catch (const EncodingError&) {
            // The command had no equivalent in that version.
        }
    };
    const schema::Method* source = find_method(call.version(), call.method());
    const auto add_version = [&](uint32_t version) {
        const schema::Method* other = find_method(version, call.method());
        if (!other) return;
        if (has_unknown_version(call)) add(*other, [&] { return list_arguments(call, *other); });
        if (!source) return;
        add(*other,
            [&] { return translate_arguments(list_arguments(call, *source), *source, *other); });
    };
    for (const auto& earlier : earlier_) add_version(earlier.first);
    add_version(versions_.group_version());
    return hashes;
}

}  // namespace assent::machine
