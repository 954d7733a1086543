#include "common/settings/document.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <set>

#include "common/base/crc32c.h"
#include "common/base/files.h"
#include "common/base/unknown_format.h"
#include "common/settings/config.h"
#include "common/settings/keys.h"

namespace assent::settings {
namespace {

void require_valid(bool is_valid, const std::string& problem) {
    if (!is_valid) throw Failure(problem, kExitConfig);
}

constexpr std::string_view kSealPrefix = "assent ";

// After format 2, the checksum also covers the format's number. A damaged number therefore cannot
// be mistaken for a later format.
std::string make_seal(std::string_view bytes, uint32_t format) {
    const uint32_t checksum = crc32c(bytes) ^ (format > 2 ? format : 0);
    return fmt::format("{}{} {:08x}\n", kSealPrefix, format, checksum);
}

std::string_view strip_seal(std::string_view contents) {
    return contents.substr(contents.find('\n') + 1);
}

// Returns the format of a file, or 0 if the file is damaged.
uint32_t find_seal_format(std::string_view contents) {
    const std::string_view number = contents.substr(std::min(contents.size(), kSealPrefix.size()));
    uint32_t format = 0;
    std::from_chars(number.data(), number.data() + number.size(), format);
    return contents.starts_with(make_seal(strip_seal(contents), format)) ? format : 0;
}

}  // namespace

bool is_host_removed() { return ::access(kRemovalNoticePath, F_OK) == 0; }

Section get_values(const pb::ClusterSettings& document) {
    Section values;
    for (const pb::SettingValue& item : document.values()) values[item.key()] = item.value();
    return select_cluster_settings(values);
}

void set_values(pb::ClusterSettings& document, const Section& values) {
    document.clear_values();
    for (const auto& [key, value] : normalize_settings(values)) {
        pb::SettingValue& item = *document.add_values();
        item.set_key(key);
        item.set_value(value);
    }
}

uint32_t get_generation(const pb::ClusterSettings& document, const std::string& group) {
    for (const pb::GroupGeneration& item : document.generations())
        if (item.group() == group) return item.generation();
    return 0;
}

const pb::NodeIntent* find_intent(const pb::ClusterSettings& document, uint32_t node) {
    for (const pb::NodeIntent& intent : document.nodes())
        if (intent.id() == node) return &intent;
    return nullptr;
}

bool cancel_removals(pb::ClusterSettings& document) {
    bool has_changed = false;
    for (pb::NodeIntent& intent : *document.mutable_nodes()) {
        if (intent.state() != pb::NodeIntent::LEAVING) continue;
        intent.set_state(pb::NodeIntent::ACTIVE);
        has_changed = true;
    }
    return has_changed;
}

bool has_left(const pb::ClusterSettings& document, uint32_t node) {
    const pb::NodeIntent* intent = find_intent(document, node);
    return intent && intent->state() >= pb::NodeIntent::DEMOTED;
}

void put_intent(pb::ClusterSettings& document, const pb::NodeIntent& intent) {
    for (pb::NodeIntent& known : *document.mutable_nodes())
        if (known.id() == intent.id()) return known.CopyFrom(intent);
    *document.add_nodes() = intent;
}

bool is_same_voter(const pb::NodeIntent& first, const pb::NodeIntent& second) {
    const auto& ids = first.ledger_ids();
    return first.id() == second.id() &&
           std::ranges::find_first_of(ids, second.ledger_ids()) != ids.end();
}

bool has_removal(const google::protobuf::RepeatedPtrField<pb::NodeIntent>& removals,
                 const pb::NodeIntent& removal) {
    return std::ranges::any_of(removals, [&removal](const pb::NodeIntent& known) {
        return known.id() == removal.id() && known.removal_ms() == removal.removal_ms();
    });
}

void record_removal(pb::ClusterSettings& document, const pb::NodeIntent& node) {
    if (has_removal(document.removals(), node)) return;
    if (document.removals_size() >= kMaxRemovals) document.mutable_removals()->DeleteSubrange(0, 1);
    *document.add_removals() = node;
}

std::string format_identity(const pb::ClientKey& key) {
    return key.serial() > 1 ? fmt::format("{}/{}", key.name(), key.serial()) : key.name();
}

void add_key(pb::ClusterSettings& document, const std::string& identity, const std::string& secret,
             int64_t created_ms) {
    const size_t slash = identity.find('/');
    pb::ClientKey& key = *document.add_keys();
    key.set_name(identity.substr(0, slash));
    key.set_serial(slash == identity.npos ? 1 : std::strtoul(&identity[slash + 1], nullptr, 10));
    key.set_secret(secret);
    key.set_created_ms(created_ms);
    require_valid(format_identity(key) == identity,
                  fmt::format("the name of the key \"{}\" must not contain a slash", identity));
}

std::set<std::string> list_access(const pb::ClusterSettings& document) {
    const Section section = get_values(document);
    const Values values(section);
    std::set<std::string> items;
    const auto add_items = [&](const std::string& key) {
        for (const std::string& name : values.list(key)) items.insert(key + "=" + name);
    };
    for (const Setting& setting : list_settings()) {
        if (!setting.grants_access()) continue;
        const std::string name(setting.name);
        if (name.starts_with('*'))
            for (const std::string& group : values.list("groups"))
                add_items(group + name.substr(1));
        else
            add_items(name);
    }
    if (values.number("client_port")) items.insert("client_tls=" + values.text("client_tls"));
    for (const pb::ClientKey& key : document.keys())
        items.insert(fmt::format("key:{}={}", format_identity(key), key.secret()));
    return items;
}

bool reduces_access(const pb::ClusterSettings& before, const pb::ClusterSettings& after) {
    Section values = get_values(before);
    values["groups"] = Values(get_values(after)).text("groups");
    pb::ClusterSettings remaining = before;
    set_values(remaining, values);
    return !std::ranges::includes(list_access(after), list_access(remaining));
}

void validate_word(const std::string& word) {
    const auto is_allowed = [](unsigned char c) {
        return c > ' ' && c < 0x7f && std::string_view("{}#,").find(char(c)) == std::string::npos;
    };
    require_valid(!word.empty() && word.size() <= 255 && std::ranges::all_of(word, is_allowed),
                  fmt::format("invalid value \"{}\": expected 1 to 255 printable characters "
                              "without spaces, commas, braces or '#'",
                              word.substr(0, 64)));
}

void validate_intent(const pb::NodeIntent& intent) {
    require_valid(intent.id() && !intent.addresses().empty() && intent.addresses_size() <= 8,
                  "every node needs a nodeid and one to eight addresses");
    if (!intent.name().empty()) validate_word(intent.name());
    for (const std::string& address : intent.addresses()) validate_word(address);
}

void validate_document(const pb::ClusterSettings& document) {
    require_valid(document.ByteSizeLong() < kMaxDocumentBytes - 64,
                  "the settings and keys would exceed 256 KiB. Revoke the keys that are unused");
    require_valid(std::ssize(get_values(document)) == document.values_size(),
                  "the settings contain a key that is repeated, unknown, or meant for assent.conf");
    parse_config(get_values(document));
    std::set<std::string> identities;
    for (const pb::ClientKey& key : document.keys()) {
        validate_word(key.name());
        require_valid(key.name().size() <= 100 &&
                          key.name().find_first_of("/*") == std::string::npos &&
                          key.secret().size() >= 16 && key.secret().size() <= 64 &&
                          identities.insert(format_identity(key)).second,
                      fmt::format("the key {} needs a unique name of up to 100 characters without "
                                  "'/' or '*', and a secret of 16 to 64 bytes",
                                  key.name()));
    }
    for (const pb::GroupGeneration& item : document.generations())
        require_valid(is_valid_group_name(item.group()), "a removed group has an invalid name");
    for (const pb::NodeIntent& intent : document.nodes()) validate_intent(intent);
    for (const pb::NodeIntent& removal : document.removals()) validate_intent(removal);
}

std::string seal_message(const google::protobuf::MessageLite& message) {
    const std::string bytes = message.SerializeAsString();
    return make_seal(bytes, kSealFormat) + bytes;
}

bool unseal_message(std::string_view contents, google::protobuf::MessageLite& message,
                    uint32_t min_format) {
    const std::string_view bytes = strip_seal(contents);
    const uint32_t format = find_seal_format(contents);
    return format >= min_format && format <= kSealFormat &&
           message.ParseFromArray(bytes.data(), int(bytes.size()));
}

void refuse_unknown_format(const std::string& path) {
    const auto contents = read_file(path, 2 * kMaxDocumentBytes);
    const uint32_t format = contents && *contents ? find_seal_format(**contents) : 0;
    if (format && format != kSealFormat) throw make_unknown_format_error(path, format, kSealFormat);
}

Result<bool> read_sealed_file(const std::string& path, google::protobuf::MessageLite& message) {
    const auto contents = read_file(path, 2 * kMaxDocumentBytes);
    if (!contents) return Error{contents.error()};
    if (*contents && !unseal_message(**contents, message))
        return Error{path + " is damaged or belongs to another version of assent"};
    return contents->has_value();
}

}  // namespace assent::settings
