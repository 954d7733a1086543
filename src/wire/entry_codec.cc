#include "wire/entry_codec.h"

#include <fmt/format.h>

#include <algorithm>

#include "proto/entry.pb.h"
#include "wire/field_writer.h"
#include "wire/member_table.h"
#include "wire/scan.h"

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
constexpr size_t kMaxScalarBytes = pb::Entry::kLossFieldNumber * FieldWriter::kMaxFieldBytes;
// Stays on the stack unless the entry has a configuration or a long principal.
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
        pb::ArbiterSeat* s = to->add_arbiters();
        s->set_address(arbiter.address);
        s->set_id(arbiter.id.value);
    }
}

// The arbiters' votes are ignored if no arbiter is listed.
Arbitration arbitration_of(const pb::Arbitration& from) {
    if (from.arbiters().empty()) return {};
    Arbitration arbitration{from.votes(), {}};
    for (const pb::ArbiterSeat& s : from.arbiters())
        arbitration.arbiters.push_back({s.address(), ArbiterId(s.id())});
    return arbitration;
}

bool exceeds_limits(const pb::Arbitration& a) {
    return a.arbiters_size() > kMaxArbiters ||
           std::any_of(a.arbiters().begin(), a.arbiters().end(), [](const pb::ArbiterSeat& s) {
               return s.address().size() > kMaxAddressBytes;
           });
}

// The fields of an entry that are messages. Most entries have none of them.
struct NestedFields {
    explicit NestedFields(const Entry& entry);

    std::optional<pb::Config> config;
    std::optional<pb::CancelTarget> cancel;
    std::optional<pb::Stamp> stamp;
    std::optional<pb::Loss> loss;
};

NestedFields::NestedFields(const Entry& entry) {
    if (entry.config) {
        config.emplace().set_cluster_high(entry.config->cluster.high);
        config->set_cluster_low(entry.config->cluster.low);
        fill_voters(entry.config->voters, config->mutable_voters());
        fill_voters(entry.config->outgoing, config->mutable_outgoing());
        config->set_origin_high(entry.config->ancestor.cluster.high);
        config->set_origin_low(entry.config->ancestor.cluster.low);
        config->set_origin_upto(entry.config->ancestor.last_index.value);
        config->set_arbiter_key(entry.config->arbiter_key);
        if (entry.config->arbitration)
            fill(entry.config->arbitration, config->mutable_arbitration());
        if (entry.config->outgoing_arbitration)
            fill(entry.config->outgoing_arbitration, config->mutable_outgoing_arbitration());
    }
    if (entry.cancel != CancelTarget{}) {
        cancel.emplace().set_index(entry.cancel.index.value);
        cancel->set_client_birth(entry.cancel.client.created_at.value);
        cancel->set_client_random(entry.cancel.client.random);
        cancel->set_sequence(entry.cancel.sequence);
    }
    if (entry.stamp) {
        stamp.emplace().set_time_us(entry.stamp->time_us);
        stamp->set_node(entry.stamp->node.value);
        stamp->set_version(entry.stamp->version);
        stamp->set_elapsed_us(entry.stamp->elapsed_us);
        if (!entry.stamp->principal.empty()) stamp->set_principal(entry.stamp->principal);
        stamp->set_is_privileged(entry.stamp->is_privileged);
        stamp->set_pid(entry.stamp->pid);
        stamp->set_member(entry.stamp->member);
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
    if (field == pb::Entry::kConfigFieldNumber)
        return has_field_above(pb::Config::kArbiterKeyFieldNumber);
    if (field == pb::Entry::kCancelFieldNumber)
        return has_field_above(pb::CancelTarget::kSequenceFieldNumber);
    if (field == pb::Entry::kStampFieldNumber)
        return has_field_above(pb::Stamp::kMemberFieldNumber);
    if (field == pb::Entry::kLossFieldNumber) return has_field_above(pb::Loss::kTimeMsFieldNumber);
    return field > pb::Entry::kLossFieldNumber;
}

// Returns the reason why the entry is invalid, or null if it is valid.
const char* validate(const pb::Entry& head) {
    if (head.index() == 0) return "the entry index is 0";
    if (head.kind() < pb::ENTRY_WRITE || head.kind() > pb::ENTRY_MEMBERS)
        return "unknown entry kind";
    if (head.kind() == pb::ENTRY_CONFIG && head.config().voters().empty())
        return "a CONFIG entry has no voters";
    if (head.has_stamp() && !is_for_application(EntryKind(head.kind())))
        return "an entry other than a WRITE or MEMBERS entry has a stamp";
    if (head.kind() == pb::ENTRY_MEMBERS && !head.has_stamp())
        return "a MEMBERS entry has no stamp";
    if (head.has_loss() && head.kind() != pb::ENTRY_LOSS)
        return "an entry other than a LOSS describes a loss";
    if ((head.kind() == pb::ENTRY_SKIP) != (head.skip_index() != 0) ||
        head.skip_index() >= head.index())
        return "the index of the skipped write is invalid";
    if (head.announced_confirm() > head.announced_stored() ||
        head.announced_stored() >= head.index())
        return "the announced indexes are inconsistent";
    if (head.config().voters_size() > kMaxVoters || head.config().outgoing_size() > kMaxVoters ||
        exceeds_limits(head.config().arbitration()) ||
        exceeds_limits(head.config().outgoing_arbitration()) ||
        head.config().arbiter_key().size() > kMaxArbiterKeyBytes)
        return "the configuration has more than 255 voters, or its arbiter settings exceed a size "
               "limit";
    return nullptr;
}

std::shared_ptr<Entry> entry_of(const pb::Entry& head, std::string_view data) {
    auto entry = std::make_shared<Entry>();
    entry->index = Index(head.index());
    entry->epoch = Epoch(head.epoch());
    entry->kind = EntryKind(head.kind());
    entry->client = {Index(head.client_birth()), head.client_random()};
    entry->sequence = head.sequence();
    entry->first_unanswered = head.first_unanswered();
    entry->data = data;
    if (head.has_config()) {
        const pb::Config& c = head.config();
        entry->config = std::make_shared<Config>(
            Config{{c.cluster_high(), c.cluster_low()},
                   voters_of(c.voters()),
                   voters_of(c.outgoing()),
                   {{c.origin_high(), c.origin_low()}, Index(c.origin_upto())},
                   arbitration_of(c.arbitration()),
                   arbitration_of(c.outgoing_arbitration()),
                   c.arbiter_key()});
    }
    entry->announced = {Index(head.announced_confirm()), Index(head.announced_stored())};
    entry->digest = head.digest();
    entry->fencing_number = head.fencing_number();
    entry->skip = {Index(head.skip_index()), head.skip_step()};
    if (head.has_stamp()) {
        const pb::Stamp& stamp = head.stamp();
        entry->stamp =
            Stamp{stamp.time_us(),   NodeId(stamp.node()),  stamp.version(), stamp.elapsed_us(),
                  stamp.principal(), stamp.is_privileged(), stamp.pid(),     stamp.member()};
    }
    if (head.has_loss()) {
        const pb::Loss& loss = head.loss();
        entry->loss = std::make_shared<Loss>(
            Loss{entry_id_of(loss.last()), NodeId(loss.holder()), loss.time_ms()});
    }
    if (head.has_cancel()) {
        const pb::CancelTarget& c = head.cancel();
        entry->cancel = {Index(c.index()),
                         {Index(c.client_birth()), c.client_random()},
                         c.sequence()};
    }
    return entry;
}

Error malformed_entry(const char* reason) {
    return Error{fmt::format("malformed entry: {}", reason)};
}

// Encodes everything that precedes the contents of the entry's data, which is the last field.
void encode_head(const Entry& entry, HeadBuffer& head) {
    using Fields = pb::Entry;
    const NestedFields nested(entry);
    const auto measure = [](const auto& field) { return field ? field->ByteSizeLong() : 0; };
    const size_t config_bytes = measure(nested.config), cancel_bytes = measure(nested.cancel),
                 stamp_bytes = measure(nested.stamp), loss_bytes = measure(nested.loss);
    head.resize(kMaxScalarBytes + config_bytes + cancel_bytes + stamp_bytes + loss_bytes);
    FieldWriter writer(head.data());
    writer.add_varint(Fields::kIndexFieldNumber, entry.index.value);
    writer.add_varint(Fields::kEpochFieldNumber, entry.epoch.value);
    writer.add_varint(Fields::kKindFieldNumber, uint64_t(entry.kind));
    writer.add_varint(Fields::kClientBirthFieldNumber, entry.client.created_at.value);
    writer.add_fixed64(Fields::kClientRandomFieldNumber, entry.client.random);
    writer.add_varint(Fields::kSequenceFieldNumber, entry.sequence);
    writer.add_varint(Fields::kFirstUnansweredFieldNumber, entry.first_unanswered);
    if (nested.config) writer.add_message(Fields::kConfigFieldNumber, *nested.config, config_bytes);
    if (nested.cancel) writer.add_message(Fields::kCancelFieldNumber, *nested.cancel, cancel_bytes);
    writer.add_varint(Fields::kAnnouncedConfirmFieldNumber, entry.announced.confirm.value);
    writer.add_varint(Fields::kAnnouncedStoredFieldNumber, entry.announced.stored.value);
    writer.add_fixed64(Fields::kDigestFieldNumber, entry.digest);
    if (nested.stamp) writer.add_message(Fields::kStampFieldNumber, *nested.stamp, stamp_bytes);
    writer.add_fixed64(Fields::kFencingNumberFieldNumber, entry.fencing_number);
    writer.add_varint(Fields::kSkipIndexFieldNumber, entry.skip.index.value);
    writer.add_varint(Fields::kSkipStepFieldNumber, entry.skip.step);
    if (nested.loss) writer.add_message(Fields::kLossFieldNumber, *nested.loss, loss_bytes);
    if (!entry.data.empty()) writer.add_length(Fields::kDataFieldNumber, entry.data.size());
    head.resize(size_t(writer.end() - head.data()));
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

void encode_entry(const Entry& entry, std::string& out) {
    HeadBuffer head;
    encode_head(entry, head);
    out.append(head.data(), head.size()).append(entry.data);
}

void encode_entry_field(uint32_t field, const Entry& entry, std::string& out) {
    HeadBuffer head;
    encode_head(entry, head);
    put_varint(field << 3 | 2, out);
    put_varint(head.size() + entry.data.size(), out);
    out.append(head.data(), head.size()).append(entry.data);
}

Result<EntryPtr> decode_entry(std::string_view bytes) {
    std::string_view head_bytes = bytes;
    std::string_view data;
    Scanner scanner(bytes);
    while (scanner.next()) {
        if (scanner.field() != pb::Entry::kDataFieldNumber) {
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
    if (data.size() > kMaxDataBytes) return malformed_entry("the data is larger than 64 MiB");
    if (head_bytes.size() > kMaxEntryHeadBytes)
        return malformed_entry("the fields before the data are larger than 64 KiB");
    pb::Entry head;
    if (!head.ParseFromArray(head_bytes.data(), int(head_bytes.size())))
        return malformed_entry("truncated or corrupt data");
    if (const char* reason = validate(head)) return malformed_entry(reason);
    const std::shared_ptr<Entry> entry = entry_of(head, data);
    if (entry->kind == EntryKind::members) {
        pb::MemberTable table;
        if (!table.ParseFromString(entry->data) || !is_valid_table(table, entry->index.value))
            return malformed_entry("the table of members is invalid");
        entry->member_ids = std::make_shared<std::vector<uint64_t>>(list_member_ids(table));
    }
    return EntryPtr(entry);
}

}  // namespace assent::wire
