// The classes of a program, of which there is one per version, and the group's choice among them.
// Only the class of the group's version runs, as in RabbitMQ's ra. This class is deterministic, and
// not thread-safe.
#pragma once

#include <assent/machine.h>

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "machine/schema/evolution.h"
#include "proto/machine.pb.h"

namespace assent::machine {

// A checked copy of an assent_machine_type_t.
struct MachineClass {
    // Throws FatalError with CS_ERR_INVALID_PARAM if `source` is invalid.
    explicit MachineClass(const assent_machine_type_t& source);

    // Returns a position in `methods`.
    std::optional<size_t> find_method(std::string_view name) const;
    pb::MachineVersion describe() const;

    // Its pointers to the methods, the schema and the previous class must not be used.
    assent_machine_type_t type;
    const schema::Schema schema;
    std::vector<pb::MachineMethod> methods;
    std::map<std::string, size_t, std::less<>> methods_by_name;
};

class Versions {
  public:
    // Throws FatalError with CS_ERR_INVALID_PARAM if a class is invalid, and with
    // CS_ERR_NOT_SUPPORTED if a class would lose data of its predecessor.
    explicit Versions(const assent_machine_type_t& newest);

    const MachineClass& active_class() const { return *active_; }
    const MachineClass& newest_class() const { return classes_.rbegin()->second; }
    const std::map<uint32_t, MachineClass>& classes() const { return classes_; }
    // Returns the recorded schema, or that of the active class if the group has none yet.
    const schema::Schema& group_schema() const {
        return group_schema_ ? *group_schema_ : active_->schema;
    }
    // Returns whether a replica of the group's version has announced its schema.
    bool has_group_schema() const { return group_schema_ != nullptr; }
    uint32_t group_version() const { return active_->type.version; }
    // Returns whether the latest announcement of any node names a newer version. Unless `running`
    // is null, only the nodes in that set count.
    bool has_newer_replica(const std::set<uint32_t>* running = nullptr) const;
    const std::map<uint32_t, pb::MachineVersion>& announced() const { return announced_; }
    // Returns the result of schema::list_broken_methods() for an announced version.
    std::set<std::string> list_broken_methods(uint32_t version) const;
    // Returns the announcement of `version` if no node has announced another build of it, or null.
    // If `running` is given, only those nodes count.
    const pb::MachineVersion* find_target(uint32_t version,
                                          const std::set<uint32_t>* running = nullptr) const;
    // Returns whether a switch to `version` would run a handler of the author.
    bool has_upgrade_handler(uint32_t version) const;
    // Returns whether a switch to `version` would give a field a value other than its old one.
    bool changes_fields(uint32_t version) const;

    // ---- The replicated state. These functions throw ClassMismatch if this program
    // cannot serve the group's version.

    const MachineClass& require_class(uint32_t version) const;
    // Sets the version of a new group. If `version` is 0 because the first write does not show it,
    // the current class stays, and the first announcement must confirm that choice.
    void create_group(uint32_t version);
    // Records the program of the replica on `node`. The schema must be valid.
    void announce(const pb::MachineVersion& program, uint32_t node);
    void forget_announcements() { announced_.clear(); }
    // Activates the next class on the way to `target`.
    void advance_towards(uint32_t target);
    void save(pb::MachineState& state) const;
    void load(const pb::MachineState& state);

    // Gives the omitted parameters and fields of a command the defaults in the group's schema,
    // because this process may have computed other defaults than the other replicas. Returns
    // nothing if the arguments need no change or are malformed.
    std::optional<std::string> complete_arguments(size_t method, std::string_view arguments) const;

  private:
    void activate(uint32_t version, std::string_view group_schema);

    std::map<uint32_t, MachineClass> classes_;
    const MachineClass* active_ = nullptr;
    // Null until a replica of the group's version has announced its program.
    std::unique_ptr<const schema::Schema> group_schema_;
    // The newer versions that replicas have announced.
    std::map<uint32_t, pb::MachineVersion> announced_;
    bool is_version_assumed_ = false;
    // The active class's schema differs from the group's, which only defaults can make relevant.
    bool may_have_other_defaults_ = false;
};

}  // namespace assent::machine
