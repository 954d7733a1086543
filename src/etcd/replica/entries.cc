#include "etcd/replica/entries.h"

#include <utility>

#include "common/base/unknown_format.h"
#include "etcd/store/validation.h"

namespace assent::etcd {

Status parse_entry(std::string_view data, pb::Entry& entry) {
    // The parser also accepts the writes of other applications, which have no format.
    bool is_valid = entry.ParseFromArray(data.data(), int(data.size())) && entry.format() != 0;
    if (is_valid && entry.format() != kEntryFormat) {
        return {Code::invalid_argument,
                describe_unknown_format("the write", entry.format(), kEntryFormat)};
    }
    is_valid = is_valid && (!entry.wants_result() || entry.commands_size() == 1);
    for (const pb::Command& command : entry.commands())
        is_valid = is_valid && command.kind_case() != pb::Command::KIND_NOT_SET;
    if (is_valid) return {};
    return {Code::invalid_argument,
            "assent-etcd does not know the write. Use an etcd client to change this store, and run "
            "the same version of assent-etcd on all nodes"};
}

pb::Entry make_entry(uint64_t origin) {
    pb::Entry entry;
    entry.set_origin(origin);
    entry.set_format(kEntryFormat);
    return entry;
}

bool may_use_disk_reserve(const pb::Command& command) {
    return command.has_keep_alive() || command.has_expire() || command.has_revoke() ||
           command.has_delete_range() || command.has_compact() ||
           (command.has_txn() && !contains_put(command.txn()));
}

bool can_forward(const pb::Command& command) {
    return command.has_put() || command.has_delete_range() || command.has_txn() ||
           command.has_grant() || command.has_revoke() || command.has_keep_alive();
}

std::string encode_forwarded_entry(pb::Command command) {
    // A later version might interpret a field that this version ignores.
    command.DiscardUnknownFields();
    pb::Entry entry = make_entry();
    entry.set_wants_result(true);
    *entry.add_commands() = std::move(command);
    return entry.SerializeAsString();
}

std::string encode_forwarded_result(const Status& status, pb::CommandResult result) {
    pb::ForwardedResult forwarded;
    forwarded.set_code(uint32_t(status.code));
    forwarded.set_message(status.message);
    if (status.is_ok()) *forwarded.mutable_result() = std::move(result);
    return forwarded.SerializeAsString();
}

Status decode_forwarded_result(std::string_view data, pb::CommandResult& result) {
    pb::ForwardedResult forwarded;
    const bool is_valid = forwarded.ParseFromArray(data.data(), int(data.size())) &&
                          forwarded.code() <= uint32_t(Code::unauthenticated) &&
                          forwarded.has_result() == (forwarded.code() == uint32_t(Code::ok));
    if (!is_valid) {
        return {Code::internal,
                "assent-etcd: the forwarded request may have been applied, but its result is "
                "malformed. Run the same assent-etcd on all nodes"};
    }
    result = std::move(*forwarded.mutable_result());
    return {Code(forwarded.code()), forwarded.message()};
}

}  // namespace assent::etcd
