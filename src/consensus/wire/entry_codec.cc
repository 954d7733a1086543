#include "consensus/wire/entry_codec.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/codec/field_writer.h"
#include "common/codec/member_table.h"
#include "common/codec/scan.h"
#include "proto/entry.pb.h"

namespace assent::wire {

namespace {

constexpr size_t kMaxDataBytes = 64u << 20;
// The maximum size of all fields except the data.
constexpr size_t kMaxEntryHeadBytes = 64u << 10;
constexpr int kMaxVoters = 255;
constexpr int kMaxArbiters = 5;
constexpr size_t kMaxAddressBytes = 300;
constexpr size_t kMaxArbiterKeyBytes = 64;
// The maximum size of an entry's fields without the contents of its data and messages.
constexpr size_t kMaxScalarBytes = pb::EntryRun::kLossFieldNumber * FieldWriter::kMaxFieldBytes;
// Stays on the stack unless the entry has a configuration.
using HeadBuffer = fmt::basic_memory_buffer<char, 2 * kMaxScalarBytes>;

void fill_voters(const std::vector<Voter>& from,
                 google::protobuf::RepeatedPtrField<pb::Voter>* to) {
    for (const Voter& voter : from) {
        pb::Voter* v = to->Add();
        v->set_node(voter.node.value);
        v->set_ledger(voter.ledger.value);
        v->set_votes(voter.votes);
    }
}

std::vector<Voter> voters_of(const google::protobuf::RepeatedPtrField<pb::Voter>& from) {
    std::vector<Voter> voters;
    voters.reserve(size_t(from.size()));
    for (const pb::Voter& v : from)
        voters.push_back({NodeId(v.node()), LedgerId(v.ledger()), v.votes()});
    return voters;
}

void fill(const Arbitration& from, pb::Arbitration* to) {
    to->set_votes(from.votes);
    for (const ArbiterEndpoint& arbiter : from.arbiters) {
        pb::ArbiterEndpoint* s = to->add_arbiters();
        s->set_address(arbiter.address);
        s->set_id(arbiter.id.value);
    }
}

// The arbiters' votes are ignored if no arbiter is listed.
Arbitration arbitration_of(const pb::Arbitration& from) {
    if (from.arbiters().empty()) return {};
    Arbitration arbitration{from.votes(), {}};
    for (const pb::ArbiterEndpoint& s : from.arbiters())
        arbitration.arbiters.push_back({s.address(), ArbiterId(s.id())});
    return arbitration;
}

bool exceeds_limits(const pb::Arbitration& a) {
    return a.arbiters_size() > kMaxArbiters ||
           std::any_of(a.arbiters().begin(), a.arbiters().end(), [](const pb::ArbiterEndpoint& s) {
               return s.address().size() > kMaxAddressBytes;
           });
}

// The fields of an entry that are messages. Most entries have none of them.
struct NestedFields {
    explicit NestedFields(const Entry& entry);

    std::optional<pb::Config> config;
    std::optional<pb::CancelTarget> cancel;
    std::optional<pb::Loss> loss;
};

NestedFields::NestedFields(const Entry& entry) {
    if (entry.config) {
        config.emplace().set_cluster_high(entry.config->cluster.high);
        config->set_cluster_low(entry.config->cluster.low);
        fill_voters(entry.config->voters, config->mutable_voters());
        fill_voters(entry.config->outgoing, config->mutable_outgoing());
        config->set_ancestor_cluster_high(entry.config->ancestor.cluster.high);
        config->set_ancestor_cluster_low(entry.config->ancestor.cluster.low);
        config->set_ancestor_last_index(entry.config->ancestor.last_index.value);
        config->set_arbiter_key(entry.config->arbiter_key);
        if (entry.config->arbitration)
            fill(entry.config->arbitration, config->mutable_arbitration());
        if (entry.config->outgoing_arbitration)
            fill(entry.config->outgoing_arbitration, config->mutable_outgoing_arbitration());
    }
    if (entry.cancel != CancelTarget{}) {
        cancel.emplace().set_index(entry.cancel.index.value);
        cancel->set_client_creation_index(entry.cancel.client.creation_index.value);
        cancel->set_client_random(entry.cancel.client.random);
        cancel->set_sequence(entry.cancel.sequence);
    }
    if (entry.loss) {
        wire::fill(entry.loss->last, loss.emplace().mutable_last());
        loss->set_holder(entry.loss->holder.value);
        loss->set_time_ms(entry.loss->time_ms);
    }
}

// Returns whether a field was added by a later version. An entry with such a field must be
// rejected, because dropping the field would change the entry and invalidate its digest.
bool is_unknown_field(uint32_t field, std::string_view value) {
    const auto has_field_above = [value](int last) {
        Scanner scanner(value);
        while (scanner.next()) {
            if (scanner.field() > uint32_t(last)) return true;
        }
        return false;
    };
    if (field == pb::EntryRun::kConfigFieldNumber)
        return has_field_above(pb::Config::kArbiterKeyFieldNumber);
    if (field == pb::EntryRun::kCancelFieldNumber)
        return has_field_above(pb::CancelTarget::kSequenceFieldNumber);
    if (field == pb::EntryRun::kLossFieldNumber)
        return has_field_above(pb::Loss::kTimeMsFieldNumber);
    return field > pb::EntryRun::kLossFieldNumber;
}

// Fails if the fields that the entries of a run share are invalid.
Result<void> validate(const pb::EntryRun& head) {
    if (head.index() == 0) return Error{"the entry index is 0"};
    if (head.kind() < pb::ENTRY_WRITE || head.kind() > pb::ENTRY_MEMBERS)
        return Error{"unknown entry kind"};
    if (head.kind() == pb::ENTRY_CONFIG && head.config().voters().empty())
        return Error{"a CONFIG entry has no voters"};
    if (head.successors() >= kMaxRunEntries) return Error{"the run has too many entries"};
    if (head.has_loss() && head.kind() != pb::ENTRY_LOSS)
        return Error{"an entry other than a LOSS describes a loss"};
    if ((head.kind() == pb::ENTRY_SKIP) != (head.skip_index() != 0) ||
        head.skip_index() >= head.index())
        return Error{"the index of the skipped write is invalid"};
    if (head.announced_confirm() > head.announced_stored() ||
        head.announced_stored() >= head.index())
        return Error{"the announced indexes are inconsistent"};
    if (head.config().voters_size() > kMaxVoters || head.config().outgoing_size() > kMaxVoters ||
        exceeds_limits(head.config().arbitration()) ||
        exceeds_limits(head.config().outgoing_arbitration()) ||
        head.config().arbiter_key().size() > kMaxArbiterKeyBytes)
        return Error{
            "the configuration has more than 255 voters, or its arbiter settings exceed a size "
            "limit"};
    return {};
}

// Sets the fields that only the first entry of a run can have.
void complete_first_entry(const pb::EntryRun& head, Entry* entry) {
    if (head.has_config()) {
        const pb::Config& c = head.config();
        entry->config =
            std::make_shared<Config>(Config{{c.cluster_high(), c.cluster_low()},
                                            voters_of(c.voters()),
                                            voters_of(c.outgoing()),
                                            {{c.ancestor_cluster_high(), c.ancestor_cluster_low()},
                                             Index(c.ancestor_last_index())},
                                            arbitration_of(c.arbitration()),
                                            arbitration_of(c.outgoing_arbitration()),
                                            c.arbiter_key()});
    }
    entry->announced = {Index(head.announced_confirm()), Index(head.announced_stored())};
    entry->skip = {Index(head.skip_index()), head.skip_step()};
    if (head.has_loss()) {
        const pb::Loss& loss = head.loss();
        entry->loss = std::make_shared<Loss>(
            Loss{entry_id_of(loss.last()), NodeId(loss.holder()), loss.time_ms()});
    }
    if (head.has_cancel()) {
        const pb::CancelTarget& c = head.cancel();
        entry->cancel = {Index(c.index()),
                         {Index(c.client_creation_index()), c.client_random()},
                         c.sequence()};
    }
}

// Fails if the stamp or data of `entry` is invalid. Derives `member_ids`.
Result<void> validate_contents(Entry& entry) {
    if (entry.stamp && !is_for_application(entry.kind))
        return Error{"an entry other than a WRITE or MEMBERS entry has a stamp"};
    if (entry.kind != EntryKind::members) return {};
    if (!entry.stamp) return Error{"a MEMBERS entry has no stamp"};
    pb::MemberTable table;
    if (!table.ParseFromString(entry.data) || !is_valid_table(table, entry.index.value))
        return Error{"the table of members is invalid"};
    entry.member_ids = std::make_shared<std::vector<uint64_t>>(list_member_ids(table));
    return {};
}

// Passes the fields that each entry of a run has to `codec`, in the order of their encoding. These
// fields have no tags, because parsing a protobuf message per write dominated a follower's work.
template <typename Codec, typename EntryType>
void visit_packed_fields(Codec& codec, EntryType& entry) {
    codec.visit_fixed64(entry.digest);
    codec.visit_fixed64(entry.client.random);
    codec.visit_varint(entry.client.creation_index.value);
    codec.visit_varint(entry.sequence);
    codec.visit_varint(entry.first_unanswered);
    codec.visit_presence(entry.stamp);
    if (auto& stamp = entry.stamp) {
        codec.visit_varint(stamp->time_us);
        codec.visit_varint(stamp->node.value);
        codec.visit_varint(stamp->version);
        codec.visit_varint(stamp->elapsed_us);
        codec.visit_varint(stamp->is_privileged);
        codec.visit_varint(stamp->pid);
        codec.visit_varint(stamp->member);
        codec.visit_bytes(stamp->principal, kMaxEntryHeadBytes);
    }
    codec.visit_bytes(entry.data, kMaxDataBytes);
}

using CodedOutput = google::protobuf::io::CodedOutputStream;

struct PackedSizer {
    void visit_fixed64(uint64_t) { size += 8; }
    void visit_varint(uint64_t value) { size += CodedOutput::VarintSize64(value); }
    void visit_presence(const std::optional<Stamp>&) { ++size; }
    void visit_bytes(const std::string& value, size_t) {
        visit_varint(value.size());
        size += value.size();
    }

    size_t size = 0;
};

struct PackedWriter {
    void visit_fixed64(uint64_t value) {
        end = CodedOutput::WriteLittleEndian64ToArray(value, end);
    }
    void visit_varint(uint64_t value) { end = CodedOutput::WriteVarint64ToArray(value, end); }
    void visit_presence(const std::optional<Stamp>& stamp) { visit_varint(stamp.has_value()); }
    void visit_bytes(const std::string& value, size_t) {
        visit_varint(value.size());
        end += value.copy(reinterpret_cast<char*>(end), value.size());
    }

    uint8_t* end;
};

struct PackedReader {
    void visit_fixed64(uint64_t& value) { is_valid &= input.ReadLittleEndian64(&value); }
    template <typename Integer> void visit_varint(Integer& value) {
        uint64_t wide = 0;
        is_valid &= input.ReadVarint64(&wide) && wide == uint64_t(Integer(wide));
        value = Integer(wide);
    }
    void visit_presence(std::optional<Stamp>& stamp) {
        bool is_present = false;
        visit_varint(is_present);
        if (is_present) stamp.emplace();
    }
    void visit_bytes(std::string& value, size_t max_size) {
        size_t size = 0;
        visit_varint(size);
        const auto offset = size_t(input.CurrentPosition());
        is_valid = is_valid && size <= max_size && input.Skip(int(size));
        if (is_valid) value = std::string(bytes.substr(offset, size));
    }
    bool is_at_end() const { return size_t(input.CurrentPosition()) == bytes.size(); }

    const std::string_view bytes;
    google::protobuf::io::CodedInputStream input{reinterpret_cast<const uint8_t*>(bytes.data()),
                                                 int(bytes.size())};
    bool is_valid = true;
};

Error malformed_entry(std::string_view reason) {
    return Error{fmt::format("malformed entry: {}", reason)};
}

// Encodes everything that precedes the packed entries, and returns the size of those entries.
size_t encode_head(EntrySpan run, HeadBuffer& head) {
    const Entry& entry = *run.front();
    size_t packed_bytes = 0;
    for (const EntryPtr& packed : run) packed_bytes += measure_packed_entry(*packed);
    using Fields = pb::EntryRun;
    const NestedFields nested(entry);
    const auto measure = [](const auto& field) { return field ? field->ByteSizeLong() : 0; };
    const size_t config_bytes = measure(nested.config), cancel_bytes = measure(nested.cancel),
                 loss_bytes = measure(nested.loss);
    head.resize(kMaxScalarBytes + config_bytes + cancel_bytes + loss_bytes);
    FieldWriter writer(head.data());
    writer.add_varint(Fields::kIndexFieldNumber, entry.index.value);
    writer.add_varint(Fields::kEpochFieldNumber, entry.epoch.value);
    writer.add_varint(Fields::kKindFieldNumber, uint64_t(entry.kind));
    writer.add_varint(Fields::kSuccessorsFieldNumber, run.size() - 1);
    if (nested.config) writer.add_message(Fields::kConfigFieldNumber, *nested.config, config_bytes);
    if (nested.cancel) writer.add_message(Fields::kCancelFieldNumber, *nested.cancel, cancel_bytes);
    writer.add_varint(Fields::kAnnouncedConfirmFieldNumber, entry.announced.confirm.value);
    writer.add_varint(Fields::kAnnouncedStoredFieldNumber, entry.announced.stored.value);
    writer.add_fixed64(Fields::kFencingNumberFieldNumber, entry.fencing_number);
    writer.add_varint(Fields::kSkipIndexFieldNumber, entry.skip.index.value);
    writer.add_varint(Fields::kSkipStepFieldNumber, entry.skip.step);
    if (nested.loss) writer.add_message(Fields::kLossFieldNumber, *nested.loss, loss_bytes);
    writer.add_length(Fields::kEntriesFieldNumber, packed_bytes);
    head.resize(size_t(writer.end() - head.data()));
    return packed_bytes;
}

void append_run(EntrySpan run, const HeadBuffer& head, size_t packed_bytes, std::string& out) {
    out.append(head.data(), head.size()).append(packed_bytes, '\0');
    PackedWriter writer{reinterpret_cast<uint8_t*>(out.data() + out.size() - packed_bytes)};
    for (const EntryPtr& entry : run) visit_packed_fields(writer, *entry);
}

Result<std::vector<EntryPtr>> unpack_entries(const pb::EntryRun& head, std::string_view packed) {
    const size_t count = head.successors() + 1;
    if (count * kMinPackedEntryBytes > packed.size())
        return malformed_entry("truncated or corrupt data");
    std::vector<EntryPtr> entries;
    entries.reserve(count);
    RunAllocator allocator(count);
    PackedReader reader{packed};
    for (size_t i = 0; i < count; ++i) {
        std::shared_ptr<Entry> entry = allocator.make_entry();
        entry->index = Index(head.index() + i);
        entry->epoch = Epoch(head.epoch());
        entry->kind = EntryKind(head.kind());
        entry->fencing_number = head.fencing_number() + i;
        if (i == 0) complete_first_entry(head, entry.get());
        visit_packed_fields(reader, *entry);
        if (!reader.is_valid) return malformed_entry("a field is truncated or too large");
        if (const auto valid = validate_contents(*entry); !valid)
            return malformed_entry(valid.error());
        if (i > 0 && !continues_run(*entries.back(), *entry))
            return malformed_entry("the entries do not form a run");
        entries.push_back(std::move(entry));
    }
    if (!reader.is_at_end()) return malformed_entry("unexpected data after the last entry");
    return entries;
}

}  // namespace

void fill(const EntryId& from, pb::EntryId* to) {
    to->set_epoch(from.position.epoch.value);
    to->set_index(from.position.index.value);
    to->set_digest(from.position.digest);
    to->set_epoch_digest(from.epoch_digest);
}

EntryId entry_id_of(const pb::EntryId& from) {
    return {{Epoch(from.epoch()), Index(from.index()), from.digest()}, from.epoch_digest()};
}

void fill(const LedgerOutline& from, pb::LedgerOutline* to) {
    fill(EntryId{from.last}, to->mutable_last());
    for (const EpochRun& run : from.runs)
        fill(EntryId{{run.epoch, run.first, run.digest}}, to->add_runs());
    for (const EntryId& lost : from.lost) fill(lost, to->add_lost());
}

std::optional<LedgerOutline> outline_of(const pb::LedgerOutline& from) {
    if (size_t(from.runs_size()) > kMaxOutlineRuns || size_t(from.lost_size()) > kMaxOutlineLosses)
        return std::nullopt;
    LedgerOutline outline{entry_id_of(from.last()).position, {}, {}};
    for (const pb::EntryId& run : from.runs())
        outline.runs.push_back({Epoch(run.epoch()), Index(run.index()), run.digest()});
    for (const pb::EntryId& lost : from.lost()) outline.lost.push_back(entry_id_of(lost));
    return outline;
}

size_t measure_packed_entry(const Entry& entry) {
    PackedSizer sizer;
    visit_packed_fields(sizer, entry);
    return sizer.size;
}

void encode_run(EntrySpan run, std::string& out) {
    HeadBuffer head;
    const size_t packed_bytes = encode_head(run, head);
    append_run(run, head, packed_bytes, out);
}

void encode_run_field(uint32_t field, EntrySpan run, std::string& out) {
    HeadBuffer head;
    const size_t packed_bytes = encode_head(run, head);
    put_varint(field << 3 | 2, out);
    put_varint(head.size() + packed_bytes, out);
    append_run(run, head, packed_bytes, out);
}

Result<std::vector<EntryPtr>> decode_run(std::string_view bytes) {
    std::string_view head_bytes = bytes;
    std::string_view data;
    Scanner scanner(bytes);
    while (scanner.next()) {
        if (scanner.field() != pb::EntryRun::kEntriesFieldNumber) {
            if (is_unknown_field(scanner.field(), scanner.is_length_delimited()
                                                      ? scanner.value()
                                                      : std::string_view()))
                return malformed_entry("unknown fields from a later version of assent");
            continue;
        }
        if (!scanner.is_length_delimited())
            return malformed_entry("the data field has the wrong type");
        head_bytes = bytes.substr(0, scanner.begin());
        data = scanner.value();
        if (scanner.next()) return malformed_entry("unexpected field after the data");
    }
    if (!scanner.ok()) return malformed_entry("truncated or corrupt data");
    if (data.size() > kMaxDataBytes + kMaxEntryHeadBytes)
        return malformed_entry("the data is larger than 64 MiB");
    if (head_bytes.size() > kMaxEntryHeadBytes)
        return malformed_entry("the fields before the data are larger than 64 KiB");
    pb::EntryRun head;
    if (!head.ParseFromArray(head_bytes.data(), int(head_bytes.size())))
        return malformed_entry("truncated or corrupt data");
    if (const auto valid = validate(head); !valid) return malformed_entry(valid.error());
    return unpack_entries(head, data);
}

void encode_entry(const Entry& entry, std::string& out) {
    const EntryPtr borrowed(EntryPtr(), &entry);
    encode_run({&borrowed, 1}, out);
}

Result<EntryPtr> decode_entry(std::string_view bytes) {
    const Result<std::vector<EntryPtr>> run = decode_run(bytes);
    if (!run) return Error{run.error()};
    if (run->size() > 1) return malformed_entry("a single entry was expected");
    return run->front();
}

}  // namespace assent::wire
