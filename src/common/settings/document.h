// Reads, validates and stores the settings of a cluster. See proto/settings.proto.
#pragma once

#include <set>
#include <string>

#include "common/base/failure.h"
#include "common/settings/syntax.h"
#include "proto/settings.pb.h"

namespace assent::settings {

// A release that adds a key or a value raises the level that its nodes report. A command writes
// such a setting only if all nodes have its level; see Setting::level.
inline constexpr uint32_t kSupportedLevel = 1;

// The format of the files that seal_message() writes.
inline constexpr uint32_t kSealFormat = 2;
// The oldest such format in a backup that can be restored. Its messages are valid in kSealFormat.
inline constexpr uint32_t kMinBackupSealFormat = 1;

inline constexpr size_t kMaxDocumentBytes = 256u << 10;
// The name of a node's copy in the state directory. No group can have this name.
inline constexpr char kCopyName[] = "settings.copy";
// The file in which the agent publishes its pb::HostInspection.
inline constexpr char kInspectionPath[] = "/run/assent-agent/inspection";
// The agent creates this file when it has proof that the host was removed from its cluster.
inline constexpr char kRemovalNoticePath[] = "/etc/assent/removed";
// The maximum sizes of ClusterSettings.removals and NodeIntent.ledger_ids.
inline constexpr int kMaxRemovals = 32, kMaxLedgerIds = 8;

// Returns whether kRemovalNoticePath exists.
bool is_host_removed();

// Returns the values, except for the keys that only a later version knows.
Section get_values(const pb::ClusterSettings& document);
void set_values(pb::ClusterSettings& document, const Section& values);
uint32_t get_generation(const pb::ClusterSettings& document, const std::string& group);
// Returns null if no command has changed this node.
const pb::NodeIntent* find_intent(const pb::ClusterSettings& document, uint32_t node);
// Returns whether the removal of the node is final, although the nodelist may still contain it.
bool has_left(const pb::ClusterSettings& document, uint32_t node);
// Adds the intent, or replaces the one for the same node.
void put_intent(pb::ClusterSettings& document, const pb::NodeIntent& intent);
// Returns whether both intents name the same node ID, and have a ledger in common.
bool is_same_voter(const pb::NodeIntent& first, const pb::NodeIntent& second);
// Returns whether `removals` contain `removal`, which its node ID and its time identify.
bool has_removal(const google::protobuf::RepeatedPtrField<pb::NodeIntent>& removals,
                 const pb::NodeIntent& removal);
// Adds the node to ClusterSettings.removals unless they have it, and drops the oldest if necessary.
void record_removal(pb::ClusterSettings& document, const pb::NodeIntent& node);
// Makes every leaving node a member again, as a recovery requires. Returns whether there was one.
bool cancel_removals(pb::ClusterSettings& document);

// Returns the TLS identity of a key, which is "NAME" for the first key and "NAME/SERIAL" for the
// later ones.
std::string format_identity(const pb::ClientKey& key);
// Adds a key with such an identity.
void add_key(pb::ClusterSettings& document, const std::string& identity, const std::string& secret,
             int64_t created_ms);

// Returns one item for each key, with its secret, and for each permission of each client.
std::set<std::string> list_access(const pb::ClusterSettings& document);
// Returns whether `after` lacks such an item. The permissions in a removed group do not count.
bool reduces_access(const pb::ClusterSettings& before, const pb::ClusterSettings& after);

// Check the bounds, and that no name or address can inject lines into corosync.conf. They throw
// Failure with exit code 78.
void validate_word(const std::string& word);
void validate_intent(const pb::NodeIntent& intent);
void validate_document(const pb::ClusterSettings& document);

// Returns the contents of a file that consists of a format number, a checksum and `message`.
std::string seal_message(const google::protobuf::MessageLite& message);
// Parses such contents. Returns false if they are damaged, or if their format is not between
// `min_format` and kSealFormat.
bool unseal_message(std::string_view contents, google::protobuf::MessageLite& message,
                    uint32_t min_format = kSealFormat);
// Throws Failure if `path` is an intact file of another format. Call it before read_sealed_file()
// wherever an unusable file would be ignored, replaced or treated as damage.
void refuse_unknown_format(const std::string& path);
// Reads such a file. Returns false if it is missing, and an error if it is unusable.
Result<bool> read_sealed_file(const std::string& path, google::protobuf::MessageLite& message);

}  // namespace assent::settings
