#include "consensus/wire/compaction_point_codec.h"

#include <fmt/format.h>

#include "consensus/wire/entry_codec.h"
#include "consensus/wire/message_fields.h"
#include "proto/peer.pb.h"

namespace assent::wire {

namespace {

constexpr int kMaxRuns = 65'536;
constexpr int kMaxConfigs = 16;
constexpr int kMaxClients = 1 << 20;

Error malformed_compaction_point(const char* reason) {
    return Error{fmt::format("malformed compaction point: {}", reason)};
}

bool are_runs_valid(const std::vector<EpochRun>& runs, const Position& last) {
    if (runs.empty() || runs.front().first != Index(1)) return false;
    EpochRun previous;
    for (const EpochRun& r : runs) {
        if (r.first <= previous.first || (previous.first && r.epoch <= previous.epoch))
            return false;
        previous = r;
    }
    return previous.first && previous.first <= last.index && previous.epoch == last.epoch;
}

Result<ClientRecord> client_of(const pb::ClientRecord& from, const Position& last) {
    ClientRecord record{{Index(from.creation_index()), from.random()},
                        from.first_unanswered(),
                        Index(from.last_written()),
                        {}};
    if (from.sequences_size() != from.outcomes_size() ||
        from.sequences_size() != from.hashes_size())
        return malformed_compaction_point(
            "a client's lists of sequence numbers, outcomes and hashes differ in length");
    for (int i = 0; i < from.sequences_size(); ++i) {
        const uint64_t packed_outcome = from.outcomes(i);
        const RecordedOutcome decided{packed_outcome & 1 ? Outcome::cancelled : Outcome::confirmed,
                                      from.hashes(i), Index(packed_outcome >> 1)};
        if (i > 0 && from.sequences(i) <= from.sequences(i - 1))
            return malformed_compaction_point("a client's sequence numbers are not increasing");
        record.outcomes.emplace_back(from.sequences(i), decided);
    }
    if (record.last_written > last.index)
        return malformed_compaction_point("a client's last write is after the compaction point");
    return record;
}

// Decodes entries that must be in index order, at or below `last`, and of an expected kind.
Result<std::vector<EntryPtr>> decode_retained_entries(
    const google::protobuf::RepeatedPtrField<std::string>& encoded, Index last,
    bool (*is_expected)(EntryKind)) {
    std::vector<EntryPtr> entries;
    for (const std::string& bytes : encoded) {
        Result<EntryPtr> entry = decode_entry(bytes);
        if (!entry) return Error{entry.error()};
        const bool is_in_order = entries.empty() || (*entry)->index > entries.back()->index;
        if (!is_expected((*entry)->kind) || (*entry)->index > last || !is_in_order)
            return malformed_compaction_point(
                "a retained entry is invalid, out of order or past the compaction point");
        entries.push_back(std::move(*entry));
    }
    return entries;
}

}  // namespace

void encode_compaction_point(const CompactionPoint& compaction_point, std::string& out) {
    pb::CompactionPoint encoded;
    fill(compaction_point.position, encoded.mutable_position());
    fill(compaction_point.last_cancel, encoded.mutable_last_cancel());
    for (const EpochRun& run : compaction_point.runs) {
        pb::EpochRun* r = encoded.add_runs();
        r->set_epoch(run.epoch.value);
        r->set_first(run.first.value);
        r->set_digest(run.digest);
    }
    for (const EntryPtr& entry : compaction_point.configs)
        encode_entry(*entry, *encoded.add_configs());
    for (const EntryPtr& entry : compaction_point.directives)
        encode_entry(*entry, *encoded.add_directives());
    encoded.set_fencing_number(compaction_point.fencing_number);
    encoded.set_max_stamped_version(compaction_point.max_stamped_version);
    if (compaction_point.members)
        encode_entry(*compaction_point.members, *encoded.mutable_members());
    encoded.set_horizon(compaction_point.clients.horizon.value);
    for (const ClientRecord& client : compaction_point.clients.clients) {
        pb::ClientRecord* record = encoded.add_clients();
        record->set_creation_index(client.id.creation_index.value);
        record->set_random(client.id.random);
        record->set_first_unanswered(client.first_unanswered);
        record->set_last_written(client.last_written.value);
        for (const auto& [sequence, decided] : client.outcomes) {
            record->add_sequences(sequence);
            record->add_outcomes(decided.index.value << 1 |
                                 uint64_t(decided.outcome == Outcome::cancelled));
            record->add_hashes(decided.hash);
        }
    }
    encoded.AppendToString(&out);
}

Result<CompactionPointPtr> decode_compaction_point(std::string_view bytes) {
    pb::CompactionPoint encoded;
    if (!encoded.ParseFromArray(bytes.data(), int(bytes.size())))
        return malformed_compaction_point("truncated or corrupt data");
    if (encoded.runs_size() > kMaxRuns || encoded.configs_size() > kMaxConfigs ||
        size_t(encoded.directives_size()) > 3 * kMaxDirectivesPerKind ||
        encoded.clients_size() > kMaxClients)
        return malformed_compaction_point("too many epoch runs, retained entries or clients");
    auto compaction_point = std::make_shared<CompactionPoint>();
    compaction_point->position = position(encoded.position());
    compaction_point->last_cancel = position(encoded.last_cancel());
    if (compaction_point->last_cancel.index < compaction_point->position.index)
        return malformed_compaction_point(
            "the index of the last CANCEL entry is below the compaction index");
    for (const pb::EpochRun& r : encoded.runs())
        compaction_point->runs.push_back({Epoch(r.epoch()), Index(r.first()), r.digest()});
    if (!compaction_point->position.index ||
        !are_runs_valid(compaction_point->runs, compaction_point->position))
        return malformed_compaction_point(
            "the epoch runs are inconsistent with the position of the compaction point");
    const Index last = compaction_point->position.index;
    auto configs = decode_retained_entries(encoded.configs(), last, [](EntryKind kind) {
        return kind == EntryKind::config;
    });
    if (!configs) return Error{configs.error()};
    auto directives = decode_retained_entries(encoded.directives(), last, is_directive);
    if (!directives) return Error{directives.error()};
    compaction_point->configs = std::move(*configs);
    compaction_point->directives = std::move(*directives);
    compaction_point->fencing_number = encoded.fencing_number();
    compaction_point->max_stamped_version = encoded.max_stamped_version();
    if (!encoded.members().empty()) {
        Result<EntryPtr> members = decode_entry(encoded.members());
        if (!members) return Error{members.error()};
        if ((*members)->kind != EntryKind::members || (*members)->index > last)
            return malformed_compaction_point("the MEMBERS entry is invalid");
        compaction_point->members = std::move(*members);
    }
    if (compaction_point->configs.empty()) return malformed_compaction_point("no CONFIG entry");
    compaction_point->clients.horizon = Index(encoded.horizon());
    for (const pb::ClientRecord& record : encoded.clients()) {
        Result<ClientRecord> client = client_of(record, compaction_point->position);
        if (!client) return Error{client.error()};
        compaction_point->clients.clients.push_back(std::move(*client));
    }
    return CompactionPointPtr(std::move(compaction_point));
}

}  // namespace assent::wire
