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

    // ---- The replicated state, which is empty at revision 0

    // Adds the program's older classes to the write that starts revision 1.
    void describe_older_classes(pb::MachineWrite& write) const;
    // Applies that write. A group that `has_run_commands` may have clients of unknown versions from
    // the time of 0.11.0, which permitted only compatible changes.
    void adopt_older_classes(const pb::MachineWrite& write, bool has_run_commands);
    // Keeps the schema of the group's version, which is about to change.
    void retire_version();
    // Returns the schema that retire_version() has kept last.
    const schema::Schema& retired_schema() const { return *earlier_.rbegin()->second; }
    void save(pb::MachineState& state) const;
    void load(const pb::MachineState& state);

    // ---- Calls

    // Returns the arguments for the group's version, or nothing if they need no translation. If the
    // call has no equivalent, stores the refusal in `result`.
    std::optional<std::string> translate(const pb::MachineCall& call, bool is_query,
                                         pb::MachineResult& result) const;
    // Stores a refusal in `result` if a call would change its meaning without a translation. The
    // outcome depends on the program, so it must not affect a confirmed command.
    void check_untranslated(const pb::MachineCall& call, pb::MachineResult& result) const;
    // Adapts a command's result, in the form of a kept one, to the caller's version. Withholds
    // the value if the caller would misread it.
    void adapt_result(const pb::MachineCall& call, pb::MachineResult& result) const;

    // Returns whether the same bytes could have had the same meaning at revision 0.
    bool has_original_encoding(const pb::MachineCall& call) const;
    // Returns the hash under which the result of a command is kept.
    uint64_t hash_call(const pb::MachineCall& call) const;
    // Returns the hashes that the same command had in other versions, and at revision 0.
    std::vector<uint64_t> list_former_hashes(const pb::MachineCall& call) const;

  private:
    void add_version(uint32_t version, std::string_view schema);
    // These functions return null for anything unknown. The version 0 is that of the group.
    const schema::Schema* find_schema(uint32_t version) const;
    const schema::Method* find_method(uint32_t version, std::string_view name,
                                      bool prefers_program = false) const;
    // Returns an earlier version in which positional arguments had another meaning, or 0.
    uint32_t find_ambiguity(const pb::MachineCall& call, const schema::Method& target) const;

    const Versions& versions_;
    // See MachineState.earlier_versions.
    std::map<uint32_t, std::optional<schema::Schema>> earlier_;
    // See MachineState.first_version.
    uint32_t first_version_ = 0;
    // The announced schema that was parsed last.
    mutable std::optional<schema::Schema> announced_;
};

}  // namespace assent::machine
