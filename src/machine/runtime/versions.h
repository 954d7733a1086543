// The version to which the group has switched, and its relation to the version of this program.
//
// A newer program behaves like the group's version until the switch: it accepts only calls that the
// group's version understands, and gives its results and checkpoints the group's schema. Every
// replica can therefore still return to the older program. The class is deterministic, and not
// thread-safe.
#pragma once

#include <assent/machine.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "proto/machine.pb.h"
#include "machine/schema/evolution.h"

namespace assent::machine {

class Versions {
  public:
    // Throws FatalError with CS_ERR_INVALID_PARAM if the schema of `type` is invalid.
    explicit Versions(const assent_machine_type_t& type);

    uint32_t group_version() const { return group_version_; }
    uint32_t program_version() const { return program_version_; }
    pb::MachineVersion describe_program() const;
    bool is_upgrade_held() const { return is_held_; }
    bool has_group_schema() const { return group_schema_ != nullptr; }
    const schema::Schema& group_schema() const { return *group_schema_; }
    // Returns whether the group would switch as soon as all voters run a newer version.
    bool is_upgrade_pending() const { return !is_held_ && !announced_.empty(); }

    // ---- The replicated state. A function that changes it throws FatalError with
    // CS_ERR_NOT_SUPPORTED if this program cannot serve the group's new version.

    // Records the program of the replica on `node`. The schema must be valid.
    void announce(const pb::MachineVersion& program, uint32_t node);
    void set_upgrade_held(bool is_held) { is_held_ = is_held; }
    void forget_announcements() { announced_.clear(); }
    // Returns the announcement of a version that choose_version() has returned.
    const pb::MachineVersion& find_announcement(uint32_t version) const {
        return announced_.at(version);
    }
    // Returns whether the latest announcement of any node names a newer version.
    bool has_newer_replica() const;
    // Returns the version that the group should have if all voters run at least `voters_version`.
    uint32_t choose_version(uint32_t voters_version) const;
    // Switches to a higher version that choose_version() has returned.
    void switch_to(uint32_t version);
    void require_program_version(uint32_t version) const;
    void save(pb::MachineState& state) const;
    void load(const pb::MachineState& state);
    // Returns why this program cannot use a state from which another one has dropped fields, or an
    // empty string.
    std::string explain_missing_fields(const pb::MachineState& state) const;

    // ---- Values. `method` is a position in the program's table. The functions that return an
    // optional return nothing if the value needs no conversion or is malformed.

    // Returns why the group's version cannot run a call, or an empty string. Unless `is_suspect`,
    // the arguments are examined only if the program's parameters differ from the group's.
    std::string explain_unsupported(std::string_view name, std::optional<size_t> method,
                                    std::string_view arguments, bool is_suspect) const;
    bool has_other_parameters(size_t method) const { return plans_[method].has_other_parameters; }
    // Gives the omitted parameters and fields of a command the defaults in the group's schema,
    // because this process may have computed other defaults than the other replicas.
    std::optional<std::string> complete_arguments(size_t method, std::string_view arguments) const;
    std::optional<std::string> import_arguments(size_t method, std::string_view arguments) const;
    std::optional<std::string> export_arguments(size_t method, std::string_view arguments) const;
    std::optional<std::string> export_result(size_t method, std::string_view result) const;
    // Returns whether a result may lack a field that a client of `version` expects.
    bool is_result_newer(size_t method, uint32_t version) const;
    // Like digest_domain(), but for the output of export_result().
    uint32_t result_domain() const;

    // Returns whether the program's encoding of the state differs from the group's.
    bool converts_state() const { return !state_comparison_.is_identical; }
    // Returns 0 if export_state() produces the same bytes as the group's version does, and
    // otherwise the program's version. Digests are comparable only if this number is equal.
    uint32_t digest_domain() const;
    // These two functions throw EncodingError.
    std::optional<std::string> import_state(std::string_view state) const;
    // See schema::convert_state_to_older() for `lost_field`.
    std::string export_state(std::string_view state, std::string& lost_field) const;

  private:
    // The relation of one of the program's methods to the group's.
    struct MethodPlan {
        // The method in the group's schema, or null.
        const schema::Method* in_group = nullptr;
        bool has_other_defaults = false;
        bool has_former_names = false;
        bool has_other_parameters = false;
        bool has_other_result = false;
        // The result cannot be given the exact form that it has in the group's version.
        bool has_incomplete_result = false;
    };

    void adopt_schema(std::string_view bytes);
    // Throws unless the new fields have the same defaults in this program and in `announced`.
    void require_announced_defaults(const schema::Schema& announced) const;
    void require_compatible_state() const;

    const uint32_t program_version_;
    const std::unique_ptr<const schema::Schema> program_schema_;

    uint32_t group_version_ = 1;
    // Null until a replica of the group's version has announced its program.
    std::unique_ptr<const schema::Schema> group_schema_;
    // The newer versions that replicas have announced.
    std::map<uint32_t, pb::MachineVersion> announced_;
    bool is_held_ = false;

    std::vector<MethodPlan> plans_;
    schema::Comparison state_comparison_;
};

}  // namespace assent::machine
