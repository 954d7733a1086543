// The table of all settings of assentd, assent-etcd and assent-gateway. See assent.conf(5).
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/failure.h"
#include "common/settings/syntax.h"

namespace assent::settings {

enum class Type : uint8_t {
    number,
    // A number of bytes with an optional suffix k, M or G.
    size,
    // Only the words in Setting::choices.
    choice,
    text,
    address,
    // An absolute path that is not copied to other hosts.
    path,
    // The absolute path of a file that a backup contains and that a new node receives.
    key_file,
    certificate_file,
    group,
    // The remaining types are lists.
    groups,
    words,
    principals,
    arbiters,
    endpoints,
    networks,
};

enum class Scope : uint8_t {
    // The setting is in assent.conf, and a new node does not inherit it.
    node,
    // The setting is in assent.conf, and a new node inherits it.
    host,
    // The setting is in the ledger. assent.conf can provide its initial value.
    cluster,
};

// When a program applies a new value. A reload is automatic for the scope "cluster".
enum class Applies : uint8_t { on_reload, on_restart };

struct Setting {
    // In the name, "*" stands for a group.
    std::string_view name;
    Type type;
    Scope scope;
    Applies applies;
    std::string_view default_value{};
    // The range of a number or a size, or of the length of a list.
    uint64_t minimum = 0;
    uint64_t maximum = 1024;
    // A list of words that are valid in addition to the values of the type.
    std::string_view choices{};
    // The kSupportedLevel of the release that has added the key.
    uint32_t level = 0;

    bool is_list() const { return type >= Type::groups; }
    // Returns whether the value lists clients that have some access.
    bool grants_access() const {
        return name == "*.user" || (is_list() && applies == Applies::on_reload &&
                                    type != Type::groups && type != Type::arbiters);
    }
    // Returns the name of the program that uses the setting.
    std::string_view program() const {
        return name.starts_with("assent-") ? name.substr(0, name.find('.')) : "assentd";
    }
};

std::span<const Setting> list_settings();
// Stores a list under `key`, or removes the key if the list is empty.
void set_list(Section& settings, const std::string& key, const std::vector<std::string>& items);
// Returns null for an unknown key.
const Setting* find_setting(std::string_view key);
bool is_valid_group_name(std::string_view name);

// Fails if `key` is unknown or `value` is invalid for it.
Result<void> validate_setting(const std::string& key, const std::string& value);
// Throws Failure with exit code 78 if a key is unknown or a value is invalid. `source` names the
// origin of the settings in the message.
void validate_settings(const Section& settings, const std::string& source);
// Throws that Failure for `problems`, unless there are none.
void reject_problems(std::vector<std::string> problems, const std::string& source);

// Returns the known settings that have the scope "cluster", or those that have another scope.
Section select_cluster_settings(const Section& settings);
Section select_host_settings(const Section& settings);
// Returns the paths in all settings that have the given type.
std::vector<std::string> list_files(const Section& settings, Type type);
// Separates the items of each list by single commas.
Section normalize_settings(Section settings);
// Returns the keys that only one side has or that have different values.
std::vector<std::string> list_differing_keys(const Section& left, const Section& right);

// Returns the keys to which `file` gives initial values that differ from those in `current`.
std::vector<std::string> list_ignored_keys(const Section& file, const Section& current);

// Reads valid settings, and substitutes the defaults. The keys must be in the table.
class Values {
  public:
    // `settings` must outlive the object. `prefix` is prepended to each key.
    explicit Values(const Section& settings, std::string prefix = "")
        : settings_(settings), prefix_(std::move(prefix)) {}

    bool has(const std::string& key) const { return settings_.contains(prefix_ + key); }
    std::string text(const std::string& key) const;
    // Returns a number, or a size in bytes.
    int64_t number(const std::string& key) const;
    std::vector<std::string> list(const std::string& key) const { return split_list(text(key)); }

  private:
    const Section& settings_;
    const std::string prefix_;
};

}  // namespace assent::settings
