// Makes the calls and results of one version of an application mean the same in another. The
// schemas of earlier versions are replicated state, so that commands do not depend on the classes
// that a program still has. This class is deterministic, and not thread-safe.
#pragma once

#include "machine/runtime/versions.h"

namespace assent::machine {

class Interfaces {
  public:
    // `versions` must outlive the object.
    explicit Interfaces(const Versions& versions) : versions_(versions) {}

    // ---- The replicated state

    // Adds the program's older classes to `write`, unless the group already has a schema.
    void describe_older_classes(pb::MachineWrite& write) const;
    // Applies that part of a write. The classes travel through the ledger, because the programs of
    // the replicas may have different ones.
    void adopt_older_classes(const pb::MachineWrite& write);
    // Keeps the schema of the group's version, which is about to change.
    void retire_version();
    // Returns the schema that retire_version() has kept last.
    const schema::Schema& retired_schema() const { return earlier_.rbegin()->second; }
    void save(pb::MachineState& state) const;
    void load(const pb::MachineState& state);

    // ---- Calls

    // Returns the arguments for the group's version, or nothing if they need no translation. If the
    // call has no equivalent, stores the refusal in `result`.
    std::optional<std::string> translate(const pb::MachineCall& call, bool is_query,
                                         pb::MachineResult& result) const;
    // Adapts a command's result, in the form of a kept one, to the caller's version. Withholds
    // the value if the caller would misread it.
    void adapt_result(const pb::MachineCall& call, pb::MachineResult& result) const;

    // Returns the hash under which the result of a command is kept.
    uint64_t hash_call(const pb::MachineCall& call) const;
    // Returns the hashes that the same command had in other versions.
    std::vector<uint64_t> list_former_hashes(const pb::MachineCall& call) const;

  private:
    struct Relation {
        // Fails if the callers of the one version cannot use the other.
        Result<void> compatibility;
        // See schema::count_stable_parameters().
        size_t stable_parameters = 0;
    };

    void add_version(uint32_t version, std::string_view schema);
    // These functions return null for anything unknown. The version 0 is that of the group.
    const schema::Schema* find_schema(uint32_t version) const;
    const schema::Method* find_method(uint32_t version, std::string_view name,
                                      bool prefers_program = false) const;
    // Returns the relation of a method in `version` to the same method in `current`, which is
    // computed only once.
    const Relation& relate(uint32_t version, const schema::Method& method, uint32_t current,
                           const schema::Method& current_method, bool is_query) const;
    // Throws EncodingError if a call without a known version may have been written for an earlier
    // version than that of `method`, in which it had another meaning.
    void require_one_meaning(const pb::MachineCall& call, const schema::Method& method,
                             bool is_query) const;

    const Versions& versions_;
    // See MachineState.earlier_versions.
    std::map<uint32_t, schema::Schema> earlier_;
    // The announced schema that was parsed last.
    mutable std::optional<schema::Schema> announced_;
    // The results of relate() since the schemas last changed.
    mutable std::map<std::tuple<uint32_t, uint32_t, bool, std::string>, Relation> relations_;
};

}  // namespace assent::machine
