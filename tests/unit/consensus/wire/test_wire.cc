// Tests that entries and messages survive encoding and decoding, and that invalid input is
// rejected.
#include <gtest/gtest.h>

#include <algorithm>
#include <random>

#include "common/base/crc32c.h"
#include "common/codec/scan.h"
#include "consensus/wire/arbiter_codec.h"
#include "consensus/wire/compaction_point_codec.h"
#include "consensus/wire/entry_codec.h"
#include "consensus/wire/message_codec.h"
#include "proto/entry.pb.h"

namespace assent {

static bool operator==(const Entry& a, const Entry& b) {
    const bool configs = a.config && b.config ? *a.config == *b.config : a.config == b.config;
    return configs && a.index == b.index && a.epoch == b.epoch && a.kind == b.kind &&
           a.client == b.client && a.sequence == b.sequence &&
           a.first_unanswered == b.first_unanswered && a.data == b.data && a.cancel == b.cancel &&
           a.stamp == b.stamp;
}

namespace {

EntryPtr write_entry(uint64_t index, std::string data) {
    Entry e;
    e.index = Index(index);
    e.epoch = Epoch(4);
    e.client = {Index(7), 0xfedcba9876543210};
    e.sequence = 12;
    e.first_unanswered = 9;
    e.data = std::move(data);
    return std::make_shared<Entry>(std::move(e));
}

EntryPtr config_entry(size_t voters) {
    Config c;
    c.cluster = {1, 0xffffffffffffffff};
    for (size_t i = 1; i <= voters; ++i)
        c.voters.push_back({NodeId(uint32_t(i)), LedgerId(i * 77), 1});
    c.outgoing.push_back({NodeId(9), LedgerId(3), 0});
    Entry e;
    e.index = Index(1);
    e.kind = EntryKind::config;
    e.config = std::make_shared<Config>(std::move(c));
    return std::make_shared<Entry>(std::move(e));
}

EntryPtr cancel_entry() {
    Entry e;
    e.index = Index(1ull << 63);
    e.epoch = Epoch(UINT64_MAX);
    e.kind = EntryKind::cancel;
    e.cancel = {Index(8), {Index(3), 5}, 6};
    return std::make_shared<Entry>(std::move(e));
}

std::string encoded(const Entry& e) {
    std::string out;
    wire::encode_entry(e, out);
    return out;
}

Header header() {
    Header h;
    h.cluster = {11, 12};
    h.from = NodeId(1);
    h.to = NodeId(2);
    h.ledger = LedgerId(13);
    h.incarnation = Incarnation(14);
    h.ring = {NodeId(1), 99};
    h.sequence = 15;
    return h;
}

// Uses every field of Reason except `positions`, which is never sent.
WriteAvailability availability_with_reasons() {
    Reason reason{ReasonCode::applications_unavailable, NodeId(4), 5};
    reason.nodes = {NodeId(6), NodeId(7)};
    reason.problems = {{NodeId(1), ProblemKind::absent},
                       {NodeId(3), ProblemKind::application, AppState::hung}};
    reason.names = {"a name"};
    reason.details = {{ReasonCode::write_in_doubt, NodeId(), 8}};
    return {false,
            true,
            reason,
            true,
            false,
            2,
            {NodeId(1), NodeId(3)},
            {{NodeId(4), {ReasonCode::adding_voter}, reason}},
            reason,
            {NodeId(3)}};
}

CompactionPointPtr compaction_point() {
    auto compaction_point = std::make_shared<CompactionPoint>();
    compaction_point->position = {Epoch(3), Index(50)};
    compaction_point->last_cancel = {Epoch(4), Index(52), 9};
    compaction_point->runs = {{Epoch(0), Index(1)}, {Epoch(3), Index(40)}};
    compaction_point->configs = {config_entry(3)};
    compaction_point->clients.horizon = Index(4);
    compaction_point->clients.clients = {{{Index(5), 6},
                                          7,
                                          Index(49),
                                          {{7, {Outcome::confirmed, 17, Index(48)}},
                                           {9, {Outcome::cancelled, 17, Index(49)}}}},
                                         {}};
    return compaction_point;
}

// Returns one message of each type, with a distinct value in every field.
std::vector<Message> every_message() {
    Status status;
    status.ballot = Epoch(1);
    status.last = {Epoch(2), Index(3)};
    status.master_epoch = Epoch(4);
    status.master = NodeId(5);
    status.connections = {NodeId(2), NodeId(3)};
    status.priority = 6;
    status.application_version = 12;
    status.nodelist = {{NodeId(1), 1}, {NodeId(2), 0}};
    status.ledger_empty = false;
    status.protocol_min = 7;
    status.protocol_max = 8;
    status.reply_requested = true;
    status.disk_low = status.disk_full = true;
    status.application = AppState::slow;
    status.loading = {17, 18};
    status.availability = availability_with_reasons();
    status.observations = {{LedgerId(9),
                            Incarnation(10),
                            {Epoch(11), {Epoch(12), Index(13)}, Index(14)},
                            {Epoch(16), {Epoch(17), Index(18), 19}, Index(20)}},
                           {}};
    status.replaced_incarnation = Incarnation(15);
    status.rolled_back = true;
    status.dropped_incarnations = {Incarnation(21), Incarnation(22)};
    const DecidedIndexes pair{Index(40), Index(41)};
    const Position position{Epoch(3), Index(50)};
    return {
        status,
        VoteRequest{Epoch(5), position, true, config_entry(3)},
        VoteRequest{Epoch(5), position, false, nullptr},
        Vote{Epoch(5), true, Epoch(6), position},
        Propose{Epoch(5),
                position,
                {write_entry(51, "a"), write_entry(52, ""), cancel_entry()},
                Index(60),
                pair},
        Propose{Epoch(5), position, {}, Index(60), pair},
        StepDown{Epoch(5)},
        Transfer{Epoch(5), NodeId(3)},
        Ack{Epoch(5), Index(6), Index(7), {{Index(8), "no"}, {Index(9), "never"}}},
        Heartbeat{Epoch(5), 6, position, pair, Index(7), Index(8)},
        HeartbeatResponse{Epoch(5), 6, 7, 8, true},
        Fetch{Epoch(5),
              {{Epoch(3), Index(4)}, {Epoch(1), Index(2)}},
              position,
              Position{Epoch(3), Index(61)},
              77,
              78,
              79},
        Entries{Epoch(5),
                77,
                position,
                {write_entry(51, std::string(100'000, 'x'))},
                Position{Epoch(5), Index(99)},
                pair},
        Entries{
            Epoch(5), 77, position, {}, Position{Epoch(5), Index(99)}, pair, compaction_point()},
        ReadRound{Epoch(5), 6},
        Announce{Epoch(5), {Index(6), Index(7)}}};
}

TEST(CompactionPointCodec, RejectsInconsistentCompactionPoints) {
    const auto refused = [](auto&& change) {
        CompactionPoint changed = *compaction_point();
        change(changed);
        std::string bytes;
        wire::encode_compaction_point(changed, bytes);
        return !wire::decode_compaction_point(bytes);
    };
    EXPECT_FALSE(refused([](CompactionPoint&) {}));
    EXPECT_TRUE(refused([](CompactionPoint& b) { b.position.index = Index(); }));
    EXPECT_TRUE(refused([](CompactionPoint& b) { b.position.epoch = Epoch(9); }));
    EXPECT_TRUE(refused([](CompactionPoint& b) { b.position.index = Index(30); }));
    EXPECT_TRUE(refused([](CompactionPoint& b) { b.runs.clear(); }));
    EXPECT_TRUE(refused([](CompactionPoint& b) { std::swap(b.runs[0], b.runs[1]); }));
    EXPECT_TRUE(refused([](CompactionPoint& b) { b.configs.clear(); }));
    EXPECT_TRUE(refused([](CompactionPoint& b) { b.clients.clients[0].last_written = Index(51); }));
    EXPECT_TRUE(refused([](CompactionPoint& b) {
        std::swap(b.clients.clients[0].outcomes[0], b.clients.clients[0].outcomes[1]);
    }));
    std::string bytes;
    wire::encode_compaction_point(*compaction_point(), bytes);
    for (size_t size = 0; size < bytes.size(); ++size)
        (void)wire::decode_compaction_point(std::string_view(bytes).substr(0, size));
}

void put_checksum(std::string& bytes) {
    const uint32_t sum = crc32c(std::string_view(bytes).substr(8));
    for (int i = 0; i < 4; ++i) bytes[size_t(4 + i)] = char(sum >> (8 * i));
}

TEST(EntryCodec, RoundTrip) {
    Entry epoch;
    epoch.index = Index(2);
    epoch.epoch = Epoch(1);
    epoch.kind = EntryKind::epoch;
    const std::vector<EntryPtr> entries = {write_entry(1, ""),
                                           write_entry(2, std::string("\0\xff", 2)),
                                           write_entry(3, std::string(1 << 20, 'y')),
                                           config_entry(255),
                                           cancel_entry(),
                                           std::make_shared<Entry>(epoch)};
    for (const EntryPtr& entry : entries) {
        const auto decoded = wire::decode_entry(encoded(*entry));
        ASSERT_TRUE(decoded) << decoded.error();
        EXPECT_TRUE(**decoded == *entry) << entry->index.value;
    }
}

TEST(EntryCodec, IgnoresArbiterVotesWithoutArbiters) {
    pb::EntryRun raw;
    raw.set_entries(std::string(wire::kMinPackedEntryBytes, '\0'));
    raw.set_index(1);
    raw.set_kind(pb::ENTRY_CONFIG);
    raw.mutable_config()->add_voters()->set_node(1);
    // No arbiter is listed for these votes.
    raw.mutable_config()->mutable_arbitration()->set_votes(3);
    const auto without = wire::decode_entry(raw.SerializeAsString());
    ASSERT_TRUE(without);
    EXPECT_EQ((*without)->config->arbitration, Arbitration());
    raw.mutable_config()->mutable_arbitration()->add_arbiters()->set_address("a");
    raw.mutable_config()->mutable_arbitration()->mutable_arbiters(0)->set_id(7);
    const auto with = wire::decode_entry(raw.SerializeAsString());
    ASSERT_TRUE(with);
    EXPECT_EQ((*with)->config->arbitration, (Arbitration{3, {{"a", ArbiterId(7)}}}));
    EXPECT_EQ(*(*wire::decode_entry(encoded(**with)))->config, *(*with)->config);
}

TEST(EntryCodec, AppendsToExistingOutput) {
    std::string out = "before";
    wire::encode_entry(*write_entry(1, "data"), out);
    EXPECT_EQ(out, "before" + encoded(*write_entry(1, "data")));
}

TEST(EntryCodec, RejectsInvalidEntries) {
    Entry e = *write_entry(1, "data");
    e.index = Index(0);
    EXPECT_FALSE(wire::decode_entry(encoded(e)));
    e = *write_entry(1, "data");
    e.kind = EntryKind(8);
    EXPECT_FALSE(wire::decode_entry(encoded(e)));
    e.kind = EntryKind(0);
    EXPECT_FALSE(wire::decode_entry(encoded(e)));
    e.kind = EntryKind::config;
    EXPECT_FALSE(wire::decode_entry(encoded(e))) << "a CONFIG entry without voters is invalid";
    EXPECT_FALSE(wire::decode_entry(encoded(*config_entry(256))));
    EXPECT_FALSE(wire::decode_entry(""));
    EXPECT_FALSE(
        wire::decode_entry(encoded(*write_entry(1, "data")) + encoded(*write_entry(1, "data"))));
}

TEST(EntryCodec, KeepsTheStampOfAWrite) {
    Entry entry = *write_entry(3, "data");
    for (const Stamp& stamp :
         {Stamp{}, Stamp{UINT64_MAX, NodeId(UINT32_MAX), 7, UINT64_MAX, "user:a", true}}) {
        entry.stamp = stamp;
        const auto decoded = wire::decode_entry(encoded(entry));
        ASSERT_TRUE(decoded);
        EXPECT_TRUE(**decoded == entry);
    }
    entry.kind = EntryKind::epoch;
    EXPECT_FALSE(wire::decode_entry(encoded(entry)));
}

// Returns writes of different clients from index 1 on, which the master has proposed together.
std::vector<EntryPtr> make_proposed_writes(uint64_t count) {
    std::vector<EntryPtr> writes;
    for (uint64_t n = 1; n <= count; ++n) {
        Entry entry = *write_entry(n, std::string(n == 100 ? kMaxRunWriteBytes + 1 : n, 'x'));
        entry.client.random = entry.digest = entry.fencing_number = 1000 + n;
        entry.announced = {};
        if (n % 3 == 0) entry.stamp = Stamp{n, NodeId(2), 3, 4, "user:a", true, 5, 6};
        writes.push_back(std::make_shared<Entry>(entry));
    }
    return writes;
}

TEST(EntryCodec, EachWriteOfARunKeepsItsOwnFields) {
    const std::vector<EntryPtr> writes = make_proposed_writes(130);
    std::vector<size_t> lengths;
    for (EntrySpan rest = writes; !rest.empty();) {
        const EntrySpan run = take_run(rest);
        lengths.push_back(run.size());
        std::string bytes;
        wire::encode_run(run, bytes);
        const auto decoded = wire::decode_run(bytes);
        ASSERT_TRUE(decoded) << decoded.error();
        ASSERT_EQ(decoded->size(), run.size());
        for (size_t i = 0; i < run.size(); ++i) EXPECT_TRUE(*(*decoded)[i] == *run[i]);
    }
    EXPECT_EQ(lengths, (std::vector<size_t>{63, 36, 1, 27, 3}));
}

TEST(EntryCodec, RejectsInconsistentRuns) {
    std::string bytes;
    wire::encode_run(make_proposed_writes(2), bytes);
    const auto is_accepted = [&](const auto& change) {
        pb::EntryRun run;
        EXPECT_TRUE(run.ParseFromString(bytes));
        change(run);
        return bool(wire::decode_run(run.SerializeAsString()));
    };
    EXPECT_TRUE(is_accepted([](pb::EntryRun&) {}));
    for (const uint32_t count : {0u, 2u, 64u, UINT32_MAX})
        EXPECT_FALSE(is_accepted([=](pb::EntryRun& run) { run.set_successors(count); }));
    EXPECT_FALSE(is_accepted([](pb::EntryRun& run) { run.set_kind(pb::ENTRY_EPOCH); }));
    EXPECT_FALSE(is_accepted([](pb::EntryRun& run) { run.set_index(UINT64_MAX); }));
    EXPECT_FALSE(is_accepted([](pb::EntryRun& run) { run.mutable_entries()->pop_back(); }));
    EXPECT_FALSE(wire::decode_entry(bytes));
}

TEST(EntryCodec, RefusesFieldsOfALaterVersion) {
    const std::string later = "\x98\x01\x01";  // field 19: 1
    const std::string entry = encoded(*write_entry(3, ""));
    ASSERT_TRUE(wire::decode_entry(entry));
    EXPECT_FALSE(wire::decode_entry(later + entry));
    pb::EntryRun head;
    ASSERT_TRUE(head.ParseFromString(encoded(*config_entry(3))));
    const std::string config = head.config().SerializeAsString() + later;
    head.clear_config();
    const std::string bytes =
        std::string("\x42") + char(config.size()) + config + head.SerializeAsString();
    const auto refused = wire::decode_entry(bytes);
    ASSERT_FALSE(refused);
    EXPECT_NE(refused.error().find("later version"), std::string::npos) << refused.error();
}

TEST(EntryCodec, LimitsDataSize) {
    EXPECT_TRUE(wire::decode_entry(encoded(*write_entry(1, std::string(64 << 20, 'x')))));
    EXPECT_FALSE(wire::decode_entry(encoded(*write_entry(1, std::string((64 << 20) + 1, 'x')))));
}

TEST(EntryCodec, TruncatedInputNeverDecodesToOriginalEntry) {
    const std::string complete = encoded(*config_entry(2));
    for (size_t size = 0; size < complete.size(); ++size) {
        const auto decoded = wire::decode_entry(std::string_view(complete).substr(0, size));
        if (decoded) {
            EXPECT_FALSE(**decoded == *config_entry(2)) << size;
        }
    }
}

TEST(MessageCodec, RoundTripOfEveryKind) {
    std::vector<bool> seen(std::variant_size_v<Message>);
    for (const Message& message : every_message()) {
        seen[message.index()] = true;
        const std::string bytes = wire::encode_message("kv", header(), message);
        const auto decoded = wire::decode_message(bytes);
        ASSERT_TRUE(decoded) << message_name(message) << ": " << decoded.error();
        EXPECT_EQ(decoded->group, "kv");
        EXPECT_EQ(decoded->message.index(), message.index());
        // Every field has a distinct value, so a lost or swapped field would change the bytes.
        EXPECT_EQ(wire::encode_message(decoded->group, decoded->header, decoded->message), bytes)
            << message_name(message);
    }
    EXPECT_EQ(std::count(seen.begin(), seen.end(), false), 0);
}

TEST(MessageCodec, DecodesFieldValues) {
    const auto messages = every_message();
    const auto decode = [&](size_t i) {
        return *wire::decode_message(wire::encode_message("jobs", header(), messages[i]));
    };
    const wire::Envelope first = decode(0);
    EXPECT_EQ(first.header.cluster, header().cluster);
    EXPECT_EQ(first.header.from, NodeId(1));
    EXPECT_EQ(first.header.to, NodeId(2));
    EXPECT_EQ(first.header.ledger, LedgerId(13));
    EXPECT_EQ(first.header.incarnation, Incarnation(14));
    EXPECT_EQ(first.header.ring, header().ring);
    EXPECT_EQ(first.header.sequence, 15u);
    const auto& status = std::get<Status>(first.message);
    EXPECT_EQ(status.ballot, Epoch(1));
    EXPECT_EQ(status.last, (Position{Epoch(2), Index(3)}));
    EXPECT_EQ(status.master_epoch, Epoch(4));
    EXPECT_EQ(status.master, NodeId(5));
    EXPECT_EQ(status.connections, (std::vector{NodeId(2), NodeId(3)}));
    EXPECT_EQ(status.priority, 6u);
    EXPECT_EQ(status.application_version, 12u);
    EXPECT_EQ(status.nodelist, (std::vector{ListedNode{NodeId(1), 1}, ListedNode{NodeId(2), 0}}));
    EXPECT_FALSE(status.ledger_empty);
    EXPECT_EQ(status.protocol_min, 7u);
    EXPECT_EQ(status.protocol_max, 8u);
    EXPECT_TRUE(status.disk_low);
    EXPECT_TRUE(status.reply_requested);
    EXPECT_EQ(status.application, AppState::slow);
    EXPECT_EQ(status.loading, (LoadProgress{17, 18}));
    EXPECT_EQ(status.availability, availability_with_reasons());
    const PeerObservation observation{LedgerId(9),
                                      Incarnation(10),
                                      {Epoch(11), {Epoch(12), Index(13)}, Index(14)},
                                      {Epoch(16), {Epoch(17), Index(18), 19}, Index(20)}};
    EXPECT_EQ(status.observations, (std::vector{observation, PeerObservation()}));
    EXPECT_EQ(status.replaced_incarnation, Incarnation(15));
    EXPECT_TRUE(status.rolled_back);
    EXPECT_EQ(status.dropped_incarnations, (std::vector{Incarnation(21), Incarnation(22)}));
    const wire::Envelope request = decode(1);
    EXPECT_TRUE(*std::get<VoteRequest>(request.message).first_config == *config_entry(3));
    const wire::Envelope propose = decode(4);
    const auto& p = std::get<Propose>(propose.message);
    EXPECT_EQ(p.epoch, Epoch(5));
    EXPECT_EQ(p.previous, (Position{Epoch(3), Index(50)}));
    ASSERT_EQ(p.entries.size(), 3u);
    EXPECT_TRUE(*p.entries[2] == *cancel_entry());
    EXPECT_EQ(p.last, Index(60));
    EXPECT_EQ(p.announced, (DecidedIndexes{Index(40), Index(41)}));
    const wire::Envelope fetch = decode(11);
    const auto& f = std::get<Fetch>(fetch.message);
    EXPECT_EQ(f.runs, (std::vector{assent::EpochRun{Epoch(3), Index(4)},
                                   assent::EpochRun{Epoch(1), Index(2)}}));
    EXPECT_EQ(f.matched, (Position{Epoch(3), Index(50)}));
    EXPECT_EQ(f.window_bytes, 79u);
    EXPECT_EQ(f.last, (Position{Epoch(3), Index(61)}));
    EXPECT_EQ(f.id, 77u);
}

TEST(MessageCodec, DetectsEveryDamagedByte) {
    for (const Message& message : every_message()) {
        std::string bytes = wire::encode_message("kv", header(), message);
        const size_t step = bytes.size() > 1000 ? 997 : 1;
        for (size_t i = 0; i < bytes.size(); i += step) {
            bytes[i] = char(bytes[i] ^ 0x20);
            EXPECT_FALSE(wire::decode_message(bytes)) << message_name(message) << " at " << i;
            bytes[i] = char(bytes[i] ^ 0x20);
            EXPECT_FALSE(wire::decode_message(std::string_view(bytes).substr(0, i)));
        }
    }
}

TEST(MessageCodec, RefusesOtherVersions) {
    Header h = header();
    h.version = kProtocolMax + 1;
    const auto decoded = wire::decode_message(wire::encode_message("kv", h, StepDown{Epoch(1)}));
    ASSERT_FALSE(decoded);
    EXPECT_NE(decoded.error().find("version " + std::to_string(kProtocolMax + 1)),
              std::string::npos)
        << decoded.error();
    h.version = kProtocolMin - 1;
    EXPECT_FALSE(wire::decode_message(wire::encode_message("kv", h, StepDown{Epoch(1)})));
}

TEST(MessageCodec, RefusesUnknownKind) {
    std::string bytes = wire::encode_message("", Header{}, StepDown{});
    // Remove the body, which is an empty STEP_DOWN.
    bytes.resize(bytes.size() - 2);
    put_checksum(bytes);
    const auto decoded = wire::decode_message(bytes);
    ASSERT_FALSE(decoded);
    EXPECT_NE(decoded.error().find("unknown message type"), std::string::npos) << decoded.error();
}

TEST(MessageCodec, RejectsEntriesInMessageTypeWithoutEntries) {
    std::string bytes = wire::encode_message("kv", header(), StepDown{Epoch(1)});
    const std::string entry = encoded(*write_entry(1, "x"));
    bytes.push_back(char(15 << 3 | 2));
    wire::put_varint(entry.size(), bytes);
    bytes += entry;
    put_checksum(bytes);
    EXPECT_FALSE(wire::decode_message(bytes));
}

TEST(MessageCodec, LimitsListLengths) {
    Fetch fetch{Epoch(1), std::vector<assent::EpochRun>(kMaxFetchRuns + 1), {}, {}, 1};
    EXPECT_FALSE(wire::decode_message(wire::encode_message("kv", header(), fetch)));
    fetch.runs.pop_back();
    EXPECT_TRUE(wire::decode_message(wire::encode_message("kv", header(), fetch)));
    Status status;
    status.nodelist.resize(1025);
    EXPECT_FALSE(wire::decode_message(wire::encode_message("kv", header(), status)));
    Propose propose;
    propose.entries.assign(65'537, write_entry(1, ""));
    EXPECT_FALSE(wire::decode_message(wire::encode_message("kv", header(), propose)));
    EXPECT_FALSE(
        wire::decode_message(wire::encode_message(std::string(65, 'g'), header(), StepDown{})));
}

// For corrupt input with a valid checksum, the decoder must either fail or return a message that
// can be encoded again. It must never crash.
TEST(MessageCodec, SurvivesCorruptInputWithValidChecksum) {
    std::mt19937_64 random(1);
    const auto messages = every_message();
    for (int round = 0; round < 20'000; ++round) {
        std::string bytes =
            wire::encode_message("kv", header(), messages[random() % (messages.size() - 1)]);
        for (int changes = int(random() % 4); changes >= 0; --changes)
            bytes[8 + random() % (bytes.size() - 8)] = char(random());
        if (random() % 4 == 0) bytes.resize(8 + random() % (bytes.size() - 8));
        put_checksum(bytes);
        const auto decoded = wire::decode_message(bytes);
        if (!decoded) continue;
        EXPECT_TRUE(wire::decode_message(
            wire::encode_message(decoded->group, decoded->header, decoded->message)));
    }
}

TEST(ArbiterCodec, PreservesAndBoundsBidsAndReports) {
    wire::ArbiterRequestFrame frame{7, {1, 2}, "kv", ArbiterBid{{{NodeId(1), LedgerId(3)}}}};
    frame.is_overdue = true;
    const auto round_trip = [&frame] { return wire::decode_arbiter_request(wire::encode(frame)); };
    EXPECT_EQ(round_trip()->request, frame.request);
    EXPECT_TRUE(round_trip()->is_overdue);
    frame.request = ArbiterBid{std::vector<VoterId>(wire::kMaxArbiterVoters + 1)};
    EXPECT_FALSE(round_trip());

    frame.report = NodeReport{{{1, 2}, LedgerId(3), true}, {{4, 5}, LedgerId(6), false}};
    EXPECT_EQ(round_trip()->report, frame.report);
    frame.report->resize(wire::kMaxReportedGroups + 1);
    EXPECT_FALSE(round_trip());
}

}  // namespace
}  // namespace assent
