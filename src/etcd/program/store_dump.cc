#include "etcd/program/store_dump.h"

#include <fmt/format.h>
#include <google/protobuf/io/coded_stream.h>

#include <algorithm>

#include "common/base/failure.h"
#include "etcd/api/passwords.h"
#include "etcd/store/auth_table.h"
#include "etcd/store/format_check.h"
#include "etcd/store/lease_table.h"
#include "etcd/store/snapshot_encoder.h"
#include "etcd/store/validation.h"

namespace assent::etcd {
namespace {

// A revision consists of two numbers and a separator. One more byte marks a deletion.
constexpr size_t kRevisionBytes = 17;
constexpr size_t kMaxDumpedMessageBytes = 256 << 20;
constexpr const char* kCompactionKeys[] = {"finishedCompactRev", "scheduledCompactRev"};

template <typename Message> Message parse_dumped(std::string_view bytes, const char* problem) {
    Message message;
    require_of_dump(bytes.size() <= kMaxDumpedMessageBytes &&
                        message.ParseFromArray(bytes.data(), int(bytes.size())),
                    problem);
    return message;
}

std::string encode_big_endian(int64_t number) {
    std::string bytes;
    for (int shift = 56; shift >= 0; shift -= 8) bytes += char(number >> shift);
    return bytes;
}

std::string encode_revision(int64_t revision, int64_t sub_revision) {
    return encode_big_endian(revision) + '_' + encode_big_endian(sub_revision);
}

int64_t decode_revision(std::string_view bytes) {
    uint64_t revision = 0;
    for (const char byte : bytes.substr(0, 8)) revision = revision << 8 | uint8_t(byte);
    require_of_dump(bytes.size() == kRevisionBytes && revision < uint64_t{kMaxRevision},
                    "a revision is invalid");
    return int64_t(revision);
}

// Replaces or deletes the earlier version of a key. Only etcd marks its deletions.
void add_version(StoreDump& dump, std::string_view encoded, std::optional<bool> is_deletion = {}) {
    const auto kv = parse_dumped<pb::KeyValue>(encoded, "a key is malformed");
    // "etcdutl snapshot restore --bump-revision" leaves an empty record, which outlives
    // compactions.
    if (kv.key().empty()) return;
    if (is_deletion.value_or(kv.version() == 0)) return void(dump.keys.erase(kv.key()));
    require_of_dump(kv.mod_revision() > 0 && kv.mod_revision() <= dump.revision,
                    "a key has an invalid revision");
    dump.keys[kv.key()] = {encoded, kv.mod_revision(), kv.lease(), kv.value().size()};
}

pb::AuthState read_etcd_auth(const BoltReader& reader) {
    pb::AuthState auth;
    reader.visit_bucket("auth", [&](std::string_view key, std::string_view value) {
        if (key == "authEnabled") auth.set_is_enabled(value == "\1");
    });
    size_t total_bytes = 0;
    const auto count = [&total_bytes](std::string_view value) {
        total_bytes += value.size();
        require_of_dump(total_bytes <= AuthTable::kMaxBytes, "the users and roles exceed 4 MiB");
        return value;
    };
    reader.visit_bucket("authUsers", [&](std::string_view name, std::string_view value) {
        const auto stored =
            parse_dumped<pb::BoltUser>(count(value),
                                       "a user is malformed or has a name that is not UTF-8");
        require_of_dump(stored.name() == name, "a user is stored under another name");
        pb::AuthUser& user = *auth.add_users();
        user.set_name(stored.name());
        user.set_no_password(stored.options().no_password());
        if (!user.no_password()) user.set_password_hash(stored.password_hash());
        *user.mutable_roles() = stored.roles();
        std::sort(user.mutable_roles()->begin(), user.mutable_roles()->end());
    });
    reader.visit_bucket("authRoles", [&](std::string_view name, std::string_view value) {
        pb::AuthRole& role = *auth.add_roles();
        role = parse_dumped<pb::AuthRole>(count(value),
                                          "a role is malformed or has a name that is not UTF-8");
        require_of_dump(role.name() == name, "a role is stored under another name");
        auto& permissions = *role.mutable_permissions();
        std::stable_sort(permissions.pointer_begin(), permissions.pointer_end(),
                         [](const auto* a, const auto* b) { return a->key() < b->key(); });
    });
    return auth;
}

void write_etcd_auth(const pb::AuthState& auth, BoltWriter& writer) {
    writer.add_entry("authEnabled", std::string(1, char(auth.is_enabled())));
    writer.add_entry("authRevision", encode_big_endian(1));
    writer.finish_bucket("auth");
    for (const pb::AuthUser& user : auth.users()) {
        pb::BoltUser stored;
        stored.set_name(user.name());
        stored.set_password_hash(user.password_hash());
        *stored.mutable_roles() = user.roles();
        stored.mutable_options()->set_no_password(user.no_password());
        writer.add_entry(user.name(), stored.SerializeAsString());
    }
    writer.finish_bucket("authUsers");
    for (const pb::AuthRole& role : auth.roles())
        writer.add_entry(role.name(), role.SerializeAsString());
    writer.finish_bucket("authRoles");
}

// Removes a varint length and that many bytes from `rest`, and returns those bytes.
std::string_view take_delimited(std::string_view& rest) {
    constexpr size_t kMaxVarintBytes = 10;
    google::protobuf::io::CodedInputStream input(reinterpret_cast<const uint8_t*>(rest.data()),
                                                 int(std::min(rest.size(), kMaxVarintBytes)));
    uint32_t size = 0;
    const bool has_size = input.ReadVarint32(&size);
    rest.remove_prefix(size_t(input.CurrentPosition()));
    require_of_dump(has_size && size <= rest.size(), "the file is truncated");
    return std::exchange(rest, rest.substr(size)).substr(0, size);
}

void require_storable(const Status& status, std::string_view subject) {
    if (status.is_ok()) return;
    throw Failure(
        fmt::format("{} cannot be stored ({}). Correct that in etcd, and save another snapshot",
                    subject, status.message));
}

pb::AuthState convert_auth(const pb::AuthState& source) {
    pb::AuthChange change;
    *change.mutable_replace() = source;
    pb::AuthState converted;
    require_storable(prepare_imported_users(*change.mutable_replace()), "a user");
    require_storable(AuthTable().make_next_state(change, converted), "the users and roles");
    return converted;
}

}  // namespace

uint64_t StoreDump::measure_bytes() const {
    uint64_t bytes = leases.size() * kLeaseBytes;
    for (const auto& [name, key] : keys)
        bytes += kRecordOverheadBytes + name.size() + key.value_bytes;
    return bytes;
}

pb::KeyValue DumpedKey::decode() const {
    auto kv = parse_dumped<pb::KeyValue>(encoded, "the snapshot has changed while it was read");
    kv.set_lease(lease);
    return kv;
}

bool DumpedKey::operator==(const DumpedKey& other) const {
    return lease == other.lease &&
           (encoded == other.encoded ||
            decode().SerializeAsString() == other.decode().SerializeAsString());
}

StoreDump read_etcd_dump(std::string_view file) {
    const BoltReader reader(file);
    StoreDump dump;
    const auto raise_revision = [&dump](std::string_view encoded) {
        dump.revision = std::max(dump.revision, decode_revision(encoded));
    };
    const auto add_key = [&](std::string_view revision, std::string_view value) {
        raise_revision(revision.substr(0, kRevisionBytes));
        const std::string_view marker = revision.substr(kRevisionBytes);
        require_of_dump(marker.empty() || marker == "t", "a deletion is malformed");
        add_version(dump, value, !marker.empty());
    };
    require_of_dump(reader.visit_bucket("key", add_key), "the file is not a database of etcd");
    // A compaction can remove all traces of the last revisions from the keys.
    reader.visit_bucket("meta", [&](std::string_view key, std::string_view value) {
        if (std::ranges::contains(kCompactionKeys, key)) raise_revision(value);
    });
    reader.visit_bucket("lease", [&](std::string_view, std::string_view value) {
        const auto lease = parse_dumped<pb::BoltLease>(value, "a lease is malformed");
        require_of_dump(lease.id() != 0 && dump.leases.emplace(lease.id(), lease).second,
                        "a lease ID is zero or not unique");
    });
    for (auto& [name, key] : dump.keys) {
        if (key.lease == 0 || dump.leases.contains(key.lease)) continue;
        key.lease = 0;
        ++dump.orphan_count;
    }
    reader.visit_bucket("alarm", [&](std::string_view key, std::string_view) {
        const auto alarm = parse_dumped<pb::AlarmMember>(key, "an alarm is malformed");
        dump.has_corruption_alarm |= alarm.alarm() == pb::CORRUPT;
    });
    dump.auth = read_etcd_auth(reader);
    return dump;
}

bool is_assent_dump(std::string_view data) try {
    const auto header = parse_dumped<pb::StoreHeader>(take_delimited(data), "it has no header");
    return header.format() > 0 && header.metadata().revision() > 0;
} catch (const Failure&) {
    return false;
}

StoreDump read_assent_dump(std::string_view rest) {
    const auto header = parse_dumped<pb::StoreHeader>(take_delimited(rest), "it has no header");
    check_format(header, kSnapshotFormat, "its store");
    StoreDump dump;
    dump.revision = header.metadata().revision();
    dump.auth = header.auth();
    dump.auth.clear_revision();
    for (pb::AuthUser& user : *dump.auth.mutable_users()) {
        user.clear_token_key();
        user.clear_password_revision();
    }
    for (uint64_t i = 0; i < header.lease_count(); ++i) {
        const auto lease = parse_dumped<pb::Lease>(take_delimited(rest), "a lease is malformed");
        dump.leases[lease.id()].set_id(lease.id());
        dump.leases[lease.id()].set_ttl_s(lease.ttl_s());
        dump.has_restored_leases |= lease.renewal_index() == 0;
    }
    for (uint64_t i = 0; i < header.record_count(); ++i) {
        constexpr char kKeyValueTag = pb::StoredRecord::kKvFieldNumber << 3 | 2;
        std::string_view record = take_delimited(rest);
        require_of_dump(record.starts_with(kKeyValueTag), "a record is malformed");
        record.remove_prefix(1);
        add_version(dump, take_delimited(record));
    }
    return dump;
}

void write_assent_dump(const StoreDump& dump, uint64_t quota_bytes,
                       const std::function<void(std::string_view)>& append) {
    StoreImage image;
    // One revision is skipped, so that a watcher of the next revision finds it compacted.
    image.metadata.set_revision(dump.revision + 2);
    image.metadata.set_compact_revision(dump.revision + 2);
    image.metadata.set_quota_bytes(quota_bytes);
    image.metadata.set_version(kInitialStoreVersion);
    image.auth = convert_auth(dump.auth);
    for (const auto& [id, source] : dump.leases) {
        pb::Lease& lease = image.leases.emplace_back();
        lease.set_id(id);
        lease.set_ttl_s(source.ttl_s());
        lease.set_renewal_index(1);
        lease.set_deadline_us(get_ttl_us(lease));
    }
    for (const auto& [name, key] : dump.keys) {
        const pb::KeyValue kv = key.decode();
        if (const Status status = validate_imported_key(kv); !status.is_ok())
            require_storable(status, fmt::format("the key {:?}", name.substr(0, 200)));
        image.records.push_back(std::make_shared<const Record>(Record::from(kv)));
    }
    image.read_value = [&dump](const Record& record) {
        return dump.keys.at(record.key).decode().value();
    };
    SnapshotEncoder encoder(image);
    for (std::string part; !(part = encoder.encode_part()).empty();) append(part);
}

void write_etcd_dump(const StoreDump& dump, const BoltWriter::WriteAt& write) {
    BoltWriter writer(write);
    std::vector<const DumpedKey*> keys;
    keys.reserve(dump.keys.size());
    for (const auto& [name, key] : dump.keys) keys.push_back(&key);
    std::ranges::stable_sort(keys, {}, &DumpedKey::mod_revision);
    int64_t revision = 0, sub_revision = 0;
    for (const DumpedKey* key : keys) {
        if (std::exchange(revision, key->mod_revision) != key->mod_revision) sub_revision = 0;
        writer.add_entry(encode_revision(revision, sub_revision++), std::string(key->encoded));
    }
    // etcdutl takes the revision from the newest record, so this record repeats its own marker.
    if (revision < dump.revision) writer.add_entry(encode_revision(dump.revision, 0), "");
    writer.finish_bucket("key");
    for (const char* key : kCompactionKeys)
        writer.add_entry(key, encode_revision(dump.revision, 0));
    writer.finish_bucket("meta");
    // The encoding of a negative ID sorts after those of the positive IDs.
    for (const bool is_negative : {false, true}) {
        for (const auto& [id, lease] : dump.leases) {
            if ((id < 0) == is_negative)
                writer.add_entry(encode_big_endian(id), lease.SerializeAsString());
        }
    }
    writer.finish_bucket("lease");
    write_etcd_auth(dump.auth, writer);
    for (const char* name : {"alarm", "cluster", "members", "members_removed"})
        writer.finish_bucket(name);
    writer.finish_file();
}

}  // namespace assent::etcd
