// Generates the initial inputs of the fuzz targets with assent's own encoders. `make_seeds
// DIRECTORY` writes them to DIRECTORY/TARGET/NUMBER. `./check fuzz-merge` minimizes these seeds and
// the fuzzer's discoveries into tests/fuzz/corpus.
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <map>

#include "common/base/crc32c.h"
#include "common/base/snapshot_file.h"
#include "common/codec/kv_requests.h"
#include "common/net/frames.h"
#include "common/settings/document.h"
#include "consensus/core/message.h"
#include "consensus/ledger/format.h"
#include "consensus/wire/arbiter_codec.h"
#include "consensus/wire/entry_codec.h"
#include "consensus/wire/message_codec.h"
#include "daemon/network/peer_connections.h"
#include "input.h"
#include "proto/agent.pb.h"
#include "proto/client.pb.h"
#include "proto/kv.pb.h"
#include "proto/members.pb.h"
#include "proto/peer.pb.h"
#include "tests/support/sample_machine.h"

namespace {

using namespace assent;
using fuzz::put_number;
using fuzz::put_piece;

using Seeds = std::map<std::string, std::vector<std::string>>;  // by target

std::string framed(const std::string& payload) {
    return net::frame_length(payload.size()) + payload;
}

std::string pieces(std::initializer_list<std::string> all) {
    std::string input;
    for (const std::string& piece : all) put_piece(piece, input);
    return input;
}

EntryPtr entry(uint64_t index, EntryKind kind) {
    Entry e;
    e.index = Index(index);
    e.epoch = Epoch(3);
    e.kind = kind;
    if (kind == EntryKind::write) {
        e.client = {Index(2), 77};
        e.sequence = 5;
        e.first_unanswered = 4;
        if (index % 2) e.stamp = Stamp{1'700'000'000'000'000, NodeId(2), 3};
        e.data = kv::encode_put("key", "value");
    }
    if (kind == EntryKind::config)
        e.config = std::make_shared<Config>(
            Config{{1, 2}, {{NodeId(1), LedgerId(3), 1}}, {{NodeId(2), LedgerId(4), 0}}});
    if (kind == EntryKind::cancel) e.cancel = {Index(6), {Index(2), 77}, 5};
    if (kind == EntryKind::skip) e.skip = {Index(index - 1), 2};
    e.fencing_number = 1'700'000'000'000'000 + index;
    return std::make_shared<Entry>(std::move(e));
}

const EntryKind kKinds[] = {EntryKind::write,  EntryKind::epoch,   EntryKind::config,
                            EntryKind::cancel, EntryKind::history, EntryKind::skip};

CompactionPointPtr compaction_point() {
    auto compaction_point = std::make_shared<CompactionPoint>();
    compaction_point->position = compaction_point->last_cancel = {Epoch(3), Index(9)};
    compaction_point->runs = {{Epoch(0), Index(1)}, {Epoch(3), Index(5)}};
    compaction_point->configs = {entry(1, EntryKind::config)};
    compaction_point->directives = {entry(6, EntryKind::history), entry(7, EntryKind::skip)};
    compaction_point->clients.clients = {
        {{Index(1), 6}, 1, Index(8), {{7, {Outcome::confirmed, 17, Index(8)}}}}};
    return compaction_point;
}

std::vector<Message> messages() {
    const Position last{Epoch(3), Index(9)};
    Status status;
    status.last = last;
    status.connections = {NodeId(2), NodeId(300)};
    status.nodelist = {{NodeId(1), 1}, {NodeId(2), 1}};
    return {status,
            VoteRequest{Epoch(4), last, false, entry(1, EntryKind::config)},
            Vote{Epoch(4), true, Epoch(4), last},
            Propose{Epoch(3),
                    last,
                    {entry(10, EntryKind::write), entry(11, EntryKind::cancel)},
                    Index(11),
                    {}},
            StepDown{Epoch(3)},
            Transfer{Epoch(3), NodeId(2)},
            Ack{Epoch(3), Index(9), Index(8), {{Index(9), "no room"}}},
            Heartbeat{Epoch(3), 7, last, {Index(8), Index(9)}, Index(9), Index(8)},
            ReadRound{Epoch(3), 8},
            Announce{Epoch(3), {Index(7), Index(9)}},
            HeartbeatResponse{Epoch(3), 7},
            Fetch{Epoch(3), {{Epoch(3), Index(5)}, {Epoch(1), Index(1)}}, last, last, 6},
            Entries{Epoch(3), 6, last, {entry(10, EntryKind::epoch)}, last, {}},
            Entries{Epoch(3), 6, last, {}, last, {}, compaction_point()}};
}

std::string encoded(const Message& message) {
    Header header;
    header.cluster = {1, 2};
    header.from = NodeId(2);
    header.ledger = LedgerId(3);
    header.incarnation = Incarnation(4);
    header.ring = {NodeId(1), 8};
    header.sequence = 1;
    return wire::encode_message("kv", header, message);
}

void wire_seeds(Seeds& seeds) {
    for (const EntryKind kind : kKinds) {
        std::string bytes;
        wire::encode_entry(*entry(7, kind), bytes);
        seeds["fuzz_entry"].push_back(bytes);
    }
    const std::vector<EntryPtr> run{entry(7, EntryKind::write), entry(8, EntryKind::write)};
    wire::encode_run(run, seeds["fuzz_entry"].emplace_back());
    const std::string ping = framed(std::string(1, char(net::FrameKind::ping)));
    std::string session = ping;
    for (const Message& message : messages()) {
        const std::string bytes = encoded(message);
        // Omit the magic number and the checksum, because the target prepends them.
        seeds["fuzz_message"].push_back(bytes.substr(8));
        session += framed(char(net::FrameKind::message) + bytes);
    }
    seeds["fuzz_message"].push_back(encoded(messages()[0]));
    pb::Forwarded forwarded;
    forwarded.set_group("kv");
    forwarded.set_key(3);
    forwarded.set_request("request");
    const uint32_t sum = crc32c(forwarded.SerializeAsString());
    session += framed(char(net::FrameKind::forward) +
                      std::string(reinterpret_cast<const char*>(&sum), sizeof sum) +
                      forwarded.SerializeAsString());
    pb::ConnectionHello hello;
    hello.set_node(2);
    hello.set_incarnation(3);
    hello.set_nonce(std::string(32, 'n'));
    const std::string greeting = framed(char(net::FrameKind::hello) + hello.SerializeAsString());
    const std::string proof = framed(char(net::FrameKind::proof) + std::string(32, 'p') + "terms");
    const std::string pong = framed(std::string(1, char(net::FrameKind::pong)));
    for (const char step : {'\0', '\6', '\377'}) seeds["fuzz_frames"].push_back(step + session);
    seeds["fuzz_frames"].push_back(std::string("\0\1\0\0\0x\377\377\377\377x", 11));
    seeds["fuzz_link"] = {'\2' + session,          '\0' + session,          '\3' + pong + pong,
                          '\1' + greeting + proof, '\0' + greeting + proof, '\2' + greeting};
}

pb::Request request(uint64_t id) {
    pb::Request r;
    r.set_id(id);
    r.set_group("kv");
    r.mutable_client()->set_creation_index(3);
    r.mutable_client()->set_random(77);
    return r;
}

std::vector<pb::Request> requests() {
    std::vector<pb::Request> all(8, request(1));
    for (size_t i = 0; i < all.size(); ++i) all[i].set_id(i + 1);
    all[0].set_sequence(1);
    all[0].mutable_write()->set_data(kv::encode_put("key", "value"));
    all[1].mutable_read()->set_query(kv::encode_get("key"));
    all[2].mutable_read()->set_level(pb::LEVEL_APPLIED_AFTER);
    all[2].mutable_read()->set_index(12);
    *all[3].mutable_outcome()->mutable_client() = all[3].client();
    all[3].mutable_outcome()->set_sequence(1);
    all[4].mutable_status();
    all[5].mutable_move_master()->set_node(2);
    all[6].mutable_participants();
    all[7].mutable_identity();
    return all;
}

pb::Reply reply(pb::Code code, const std::string& result, const std::string& json = "") {
    pb::Reply r;
    r.set_id(1);
    r.set_code(code);
    r.set_reason(code == pb::DONE ? "" : "a reason");
    r.set_index(12);
    r.set_epoch(3);
    r.mutable_client()->set_creation_index(3);
    r.mutable_client()->set_random(77);
    r.set_sequence(1);
    r.set_result(result);
    r.set_json(json);
    return r;
}

void request_seeds(Seeds& seeds) {
    std::string session(1, '\1');
    for (const pb::Request& r : requests()) {
        pb::ClientFrame frame;
        *frame.mutable_request() = r;
        session += framed(frame.SerializeAsString());
        pb::Forwarded forwarded;
        forwarded.set_group("kv");
        forwarded.set_request(r.SerializeAsString());
        // A request arrives and is answered by the core. It then completes through the application
        // or when its index is applied.
        std::string input;
        input += '\0';
        put_piece(r.SerializeAsString(), input);
        input += std::string{'\2', '\0', '\14', '\1', '\3', '\1'};
        put_piece("result", input);
        input += '\51';  // Two more entries are applied.
        seeds["fuzz_requests"].push_back(input);
        // One request is forwarded by another node, and one is forwarded by this node to node 2.
        input.assign(1, '\1');
        put_piece(forwarded.SerializeAsString(), input);
        input += std::string{'\2', '\6', '\0', '\0', '\32', '\0'};
        put_piece(r.SerializeAsString(), input);
        input += '\4';
        put_piece(reply(pb::BUSY, "").SerializeAsString(), input);
        seeds["fuzz_requests"].push_back(input);
    }
    seeds["fuzz_client"] = {session, std::string(session).replace(0, 1, 1, '\0')};
}

// A subscriber joins on each of two nodes, a write follows, and a client waits for the receipts.
void member_seeds(Seeds& seeds) {
    pb::Request join, wait;
    join.set_id(1);
    pb::GroupMember& member = *join.mutable_join()->mutable_member();
    member.set_id(7);
    member.set_name("worker");
    member.set_timeout_ms(500);
    member.set_is_subscriber(true);
    member.set_keeps_position(true);
    pb::MemberReport report;
    *report.add_joining() = member;
    report.mutable_joining(0)->set_id(8);
    report.add_alive(8);
    report.add_positions()->set_name("worker");
    pb::Forwarded forwarded;
    forwarded.set_member_report(report.SerializeAsString());
    wait.set_id(2);
    wait.mutable_acks()->set_index(4);
    wait.mutable_acks()->set_epoch(1);
    pb::MemberUpdate update;
    update.set_id(1);
    update.set_acknowledged(4);
    update.set_result("done");

    std::string input;
    const auto add = [&input](char selector, const auto& message) {
        put_piece(message.SerializeAsString(), input += selector);
    };
    add(0, join);
    add(2, forwarded);
    input += '\4';
    add(0, wait);
    add(1, update);
    seeds["fuzz_members"] = {input + std::string(12, '\6') + '\3' + input};

    pb::ResultReport& results = *forwarded.mutable_result_report();
    results.mutable_upto()->set_index(2);
    results.mutable_upto()->set_epoch(1);
    results.add_steps(1);
    results.add_checksums(7);
    input = "\1\5";
    add(0, forwarded);
    add(4, forwarded);
    seeds["fuzz_results"] = {input + "\3\3\3"};
}

// A shortened version of the status that assentd produces.
constexpr const char* kStatus =
    R"({"schema":1,"node":1,"group":"kv","state":"member","role":"master","master":1,"epoch":3,"can_write":true,)"
    R"("can_read":true,"reason":"","quorate":true,"cluster_id":"00","index":{"last":9,"stored":9,"confirmed":9},)"
    R"("reads":{"master":1,"forwarded":0,"local":2},"voters":[{"node":1,"votes":1,"present":true,"durable":9}],)"
    R"("observers":[{"node":4,"present":false}]})";

void ctl_seeds(Seeds& seeds) {
    pb::KvAnswer answer;
    answer.set_index(12);
    answer.set_value("value");
    pb::KvItem* pair = answer.add_entries();
    pair->set_key("key");
    pair->set_value("v\n\x80");
    answer.set_more(true);
    pb::KvResult failed;
    failed.set_status(pb::KV_COMPARE_FAILED);
    failed.set_current("other");
    const std::string results[] = {answer.SerializeAsString(), failed.SerializeAsString(), ""};
    for (char verb = 0; verb < 12; ++verb) {
        // These are the commands status, master and node list of fuzz_ctl.cc.
        const bool status_input = verb == 0 || verb >= 10;
        for (const char flags : {'\0', '\1', '\111'}) {
            std::string input{verb, flags};
            input += pieces({"key", "value", "12-89abcdef01234567", "in"});
            if (status_input) put_piece(reply(pb::DONE, "", kStatus).SerializeAsString(), input);
            for (const std::string& result : results)
                if (!status_input) put_piece(reply(pb::DONE, result).SerializeAsString(), input);
            seeds["fuzz_ctl"].push_back(input);
        }
    }
    std::string in_doubt{'\1', '\0'};
    in_doubt += pieces({"key", "value", "", ""});
    for (const pb::Code code : {pb::DONE, pb::UNKNOWN, pb::NO_MASTER, pb::CANCELLED})
        put_piece(reply(code, "").SerializeAsString(), in_doubt);
    seeds["fuzz_ctl"].push_back(in_doubt);
    seeds["fuzz_kv"] = {results[0],
                        results[1],
                        kv::encode_put("key", "value"),
                        kv::encode_del("key"),
                        kv::encode_cas("key", "old", "new"),
                        kv::encode_cas("key", {}, "new"),
                        kv::encode_cas("key", "old", {})};
    pb::KvWrite first, second, txn, renew, end;
    first.mutable_open()->set_secret(1);
    first.mutable_open()->set_ttl_ms(1'000);
    first.mutable_open()->set_lock("job");
    second = first;
    second.mutable_open()->set_secret(2);
    for (int kind = pb::KvOp::IF_ABSENT; kind <= pb::KvOp::DELETE; kind += 2) {
        pb::KvOp& op = *txn.mutable_txn()->add_ops();
        op.set_kind(pb::KvOp::Kind(kind));
        op.set_key("key");
        if (kind == pb::KvOp::PUT) op.set_lease(1);
    }
    renew.mutable_renew()->set_secret(2);
    end.mutable_end()->add_leases()->set_secret(1);
    std::string leases;
    for (const pb::KvWrite& write : {first, second, txn, pb::KvWrite(), end, renew}) {
        seeds["fuzz_kv"].push_back(write.SerializeAsString());
        put_piece(write.SerializeAsString(), leases);
    }
    seeds["fuzz_leases"].push_back(leases);
    std::string operations;
    // The operations are put, cas, create, del, and a cas that deletes the key.
    for (const char selector : {'\2', '\22', '\32', '\12', '\42'}) {
        operations += std::string{selector, '\0'};
        put_piece("value", operations);
        if (selector == '\22') put_piece("new", operations);
        // A get, which follows the collected writes.
        operations += std::string{'\54', '\0'};
        put_piece("", operations);
        seeds["fuzz_kv_store"].push_back(operations);
    }
    std::string raw;
    for (const std::string& query :
         {kv::encode_put("k", "v"), kv::encode_get("k"), kv::encode_scan("k", 2, "ka")}) {
        raw += '\7';
        put_piece(query, raw);
    }
    seeds["fuzz_kv_store"].push_back(raw);
}

constexpr const char* kConf =
    "assent {\n groups: kv orders\n port: 5500\n listen: 10.0.0.1\n max_write_bytes: 1M\n"
    " tls: off\n # a comment\n orders {\n  user: shop\n  priority: 10\n }\n}\n";

void config_seeds(Seeds& seeds) {
    seeds["fuzz_config"] = {
        kConf, "assent {\n heartbeat_ms: 50\n master_timeout_ms: 1000\n}\n",
        "assent {\n client_port: 5407\n leese_ms: 1\n}\n",
        "assent {\n groups: kv,etcd\n arbiters: a\n etcd {\n read: a,@b, key:c\n }\n}\n",
        "assent-etcd {\n listen: [::1]:1\n trusted_networks: 10.0.0.0/8\n}\n"};
    seeds["fuzz_cmap"] = {pieces({"node.0.nodeid", "1", "node.0.ring0_addr", "10.0.0.1",
                                  "node.0.name", "a", "node.1.nodeid", "2", "node.1.quorum_votes",
                                  "3", "node.1.ring1_addr", "::1", "local_node_pos", "1"}),
                          pieces({"groups", "kv orders", "orders.priority", "5", "orders.user",
                                  "shop", "heartbeat_ms", "100"}),
                          pieces({"ledger_quota_bytes", "16M", "old.priority", "3", "portt", "1"})};
}

void ledger_seeds(Seeds& seeds) {
    std::string changes;
    for (const auto& [selector, at] :
         {std::pair{'\5', 40}, {'\6', 600}, {'\72', 2000}, {'\16', 3}, {'\113', 520}}) {
        std::string change{selector};
        put_number(uint64_t(at), 2, change);
        put_piece("bytes", change);
        seeds["fuzz_ledger"].push_back(change);
        changes += change;
    }
    seeds["fuzz_ledger"].push_back(changes);
    const auto record = [](ledger::RecordKind kind, char corruption, char flags, char step,
                           char epoch, const std::string& payload) {
        std::string input{char(kind), corruption, flags, step, epoch};
        put_piece(payload, input);
        return input;
    };
    using ledger::RecordKind;
    std::string records;
    for (const char corruption : {'\0', '\10', '\4', '\1', '\2', '\40'}) {
        records += record(RecordKind::entry, 0, 1, 0, 1, "data") +
                   record(RecordKind::accepted_index, 0, 0, '\xff', 0, "") +
                   record(RecordKind::entry, corruption, 0, 0, 0, "more") +
                   record(RecordKind::truncate, 0, 0, '\xff', 0, "");
        seeds["fuzz_records"].push_back(records + record(RecordKind::close, 0, 0, 0, 0, ""));
        records += record(RecordKind::end, 0, 0, '\xff', 0, "");
    }
    ledger::StateBlock state;
    state.sequence = 4;
    state.state.node = NodeId(1);
    state.last_segment = 2;
    std::string newer = ledger::encode_state(state);
    newer[8] = 2;
    for (const std::string& other : {newer, std::string("short")}) {
        std::string input(1, '\0');
        put_piece(ledger::encode_state(state), input);
        input += '\1';
        put_piece(other, input);
        input += '\0';
        put_piece(ledger::encode_segment({LedgerId(42), 1, 4096}), input);
        input += '\1';
        input += "7 19";  // the file write-gap
        seeds["fuzz_ballot"].push_back(input);
    }
}

// Adds seeds for fuzz_attached. The byte values are the step numbers of that target.
void attached_seeds(Seeds& seeds) {
    // An application with an empty store attaches and supports digests and snapshots.
    const std::string attach{'\11', '\6', '\0'};
    const std::string joined{'\22'};
    const std::string flush{'\23'};
    std::string writes;
    // The entries are a write, an EPOCH entry, a cancelled write and another write.
    for (const char kind : {'\50', '\0', '\24', '\50'}) {
        writes += kind;
        put_piece("data", writes);
    }
    const std::string accept{'\14', '\0'}, applied{'\14', '\3', '\0', '\0', '\0'};
    const std::string begin = joined + writes + attach + flush;
    auto& all = seeds["fuzz_attached"];
    all.push_back(begin + '\2' + flush + accept + accept + flush + '\77' + flush + applied + flush);
    all.push_back(begin + '\2' + flush + std::string{'\14', '\2', '\2', '\0', 'n', 'o'} + flush +
                  '\5' + '\0' + flush);
    // This seed covers a query and its reply, a ping, a digest, and a crash during a write.
    all.push_back(begin + std::string{'\6', '\1', '\1', '\0', 'q'} + flush +
                  std::string{'\14', '\5', '\1', '\1', '\0', 'a', '\10', '\12', '\14', '\6'} +
                  flush + '\77' + flush + std::string{'\14', '\7', '\3'} + flush + '\17' + attach +
                  flush);
    // These seeds save and restore a snapshot.
    const std::string chunk{'\14', '\10', '\1', '\0', '\0', '\1', '\0', 'x'};
    all.push_back(begin + '\44' + flush + chunk +
                  std::string{'\14', '\24', '\1', '\0', '\0', '\1', '\0'} + flush);
    all.push_back(begin + std::string{'\20', '\1', '\1', '\0', '\0'} + flush +
                  std::string{'\45', '\0', '\0', '\1', '\0', 'x'} +
                  std::string{'\14', '\54', '\1', '\0'} + flush);
    pb::Attach a;
    a.set_group("jobs");
    a.set_max_pending(1);
    pb::FromApplication pong;
    pong.mutable_pong()->set_id(1);
    std::string raw = joined + writes + '\12';
    put_piece(a.SerializeAsString(), raw);
    raw += flush + '\13';
    put_piece(pong.SerializeAsString(), raw);
    all.push_back(raw + flush);
}

// Adds seeds for fuzz_lib_application and fuzz_lib_client.
void library_seeds(Seeds& seeds) {
    const std::string session{'\20'}, dispatch{'\11'};
    const auto application_step = [](std::initializer_list<char> bytes) {
        return '\3' + std::string(bytes);
    };
    auto& application = seeds["fuzz_lib_application"];
    const std::string prepare = application_step({'\1', '\1', '\1', '\1', '\0', 'x'}),
                      confirm = application_step({'\2', '\1', '\1', '\0', 'x'});
    application.push_back(session + prepare + dispatch + std::string{'\13', '\0'} + confirm +
                          dispatch + std::string{'\53', '\0'} + dispatch);
    application.push_back(session + prepare + dispatch + std::string{'\33', '\0'} +
                          application_step({'\5', '\1'}) + dispatch + '\12' + session + confirm +
                          dispatch);
    application.push_back(session + application_step({'\6', '\1', '\1', '\0', 'q'}) +
                          application_step({'\10', '\1'}) + application_step({'\36', '\1'}) +
                          dispatch + std::string{'\113', '\0', '\173', '\1'} + dispatch);
    application.push_back(session + application_step({'\11', '\1', '\1', '\2'}) + dispatch +
                          std::string{'\133', '\0', '\3', '\0', 'a', 'b', 'c'} + dispatch +
                          application_step({'\15', '\1', '\2'}) + application_step({'\16', '\1'}) +
                          dispatch);
    application.push_back(session + application_step({'\12', '\1', '\5', '\1'}) +
                          application_step({'\13', '\1', '\0', '\1', '\0', 's'}) +
                          application_step({'\14', '\1'}) + dispatch +
                          std::string{'\153', '\0', '\0'} + application_step({'\17'}) + dispatch);
    for (std::string& input : application) input.insert(0, 1, '\0');
    auto& client = seeds["fuzz_lib_client"];
    const std::string greeted{'\0', '\1'}, write{'\50', '\1', '\0', 'w'},
        read{'\10', '\1', '\0', 'r'};
    client.push_back(greeted + write + read + std::string{'\4', '\0', '\7'} +
                     std::string{'\4', '\2', '\0'} + '\15' + '\12');
    client.push_back(write + greeted + '\14' + greeted +
                     std::string{'\4', '\1', '\0', '\4', '\5', '\0'});
    client.push_back(greeted + std::string{'\33', '\1', '\7', '\1', '\1', '\1', '\1', '\0', 'd',
                                           '\1', '\16', '\13', '\0'});
    pb::ServerFrame frame;
    *frame.mutable_reply() = reply(pb::DONE, "result");
    std::string raw = greeted + write + '\2';
    put_piece(frame.SerializeAsString(), raw);
    client.push_back(raw + '\3' + std::string("\3\0\377\377\377", 5));
}

void snapshot_seeds(Seeds& seeds) {
    for (const std::string& group :
         {std::string("jobs"), std::string(), std::string(kMaxGroupNameBytes, 'g')}) {
        const std::string state = group.empty() ? "" : "the state";
        const SnapshotHeader header{1, 2, 12, state.size(), crc32c(state), group};
        seeds["fuzz_snapshot"].push_back('\0' + encode_snapshot_header(header) + state);
    }
    seeds["fuzz_snapshot"].push_back('\1' + encode_snapshot_header({1, 2, 12, 5, 0, "jobs"}) +
                                     "state");
    seeds["fuzz_snapshot"].push_back(
        '\1' + encode_snapshot_header({1, 2, 12, UINT64_MAX, 0, "jobs"}) + "state");
}

void etcd_http_seeds(Seeds& seeds) {
    using namespace std::string_literals;
    const auto post = [](const std::string& path, const std::string& body) {
        return "POST /v3/" + path + " HTTP/1.1\r\nContent-Length: " + std::to_string(body.size()) +
               "\r\n\r\n" + body;
    };
    const auto frame = [](char type, char flags, char stream, const std::string& payload) {
        return std::string{0, 0, char(payload.size()), type, flags, 0, 0, 0, stream} + payload;
    };
    const auto grpc = [&](const std::string& path) {
        const std::string headers =
            "\x83\x86\1\1h\4"s + char(path.size()) + path + "\x0f\x10\x10" + "application/grpc";
        return pieces({"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, ""),
                       frame(1, 4, 1, headers), frame(0, 1, 1, "\0\0\0\0\2\10\1"s)});
    };
    // The first byte says whether the client has credentials.
    seeds["fuzz_etcd_http"] = {
        "\1" + pieces({post("kv/txn", R"({"success":[{"request_put":{"key":"YQ=="}}]})"),
                       post("lease/keepalive", R"({"ID":1}{"ID":"2"})")}),
        "\0"s + pieces({"GET /health HTTP/1.1\r\n\r\n",
                        "POST /v3/watch HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n",
                        "2\r\n{}\r\n0\r\n\r\n"}),
        "\1" + grpc("/etcdserverpb.KV/Range"), "\0"s + grpc("/etcdserverpb.Watch/Watch")};
}

// The messages of proto/etcd_store.proto are encoded by hand, because they need the full protobuf
// runtime. All numbers and lengths must be below 128.
void etcd_store_seeds(Seeds& seeds) {
    const auto number = [](int tag, int value) { return std::string{char(tag << 3), char(value)}; };
    const auto bytes = [](int tag, const std::string& value) {
        return std::string{char(tag << 3 | 2), char(value.size())} + value;
    };
    const auto command = [&](int tag, const std::string& body) {
        return bytes(2, bytes(tag, body));
    };
    const std::string key = bytes(1, "a"), range = key + bytes(2, "z");
    const std::string put = command(3, key + bytes(2, "value"));
    const std::string grant = command(7, number(1, 10) + number(2, 7));
    const std::string leased_put = command(3, bytes(1, "b") + number(3, 7));
    const std::string txn =
        command(5, bytes(1, bytes(3, "a") + number(4, 1)) + bytes(2, bytes(2, key)) +
                       bytes(2, bytes(1, range + number(4, 2))) + bytes(3, bytes(3, range)));
    const std::string keep_alive = command(9, number(1, 7)), revoke = command(8, number(1, 7));
    const std::string compact = command(6, number(1, 3)), bump = command(13, number(1, 50));
    const std::string quota = bytes(2, number(12, 100));
    const std::string disarm = command(11, number(1, 2) + number(3, 1));
    seeds["fuzz_etcd_store"] = {put + txn + txn + compact, grant + leased_put + keep_alive + revoke,
                                put + bump + command(4, range), quota + put + disarm};
}

void arbiter_seeds(Seeds& seeds) {
    const VoterId one{NodeId(1), LedgerId(3)}, two{NodeId(2), LedgerId(4)};
    const auto encode_request = [](const ArbiterRequest& request) {
        return wire::encode({7, {1, 2}, "kv", request});
    };
    const InSyncSet set{Epoch(3), 1, {one, two}};
    wire::ArbiterRequestFrame report;
    report.id = 41;
    report.report = NodeReport{{{1, 2}, one.ledger, true}, {{5, 6}, one.ledger, true}};
    seeds["fuzz_arbiter"] = {
        pieces({wire::encode(report), encode_request(ArbiterBid{{one}}), encode_request(set)}),
        pieces({encode_request(ArbiterVoteRequest{Epoch(3), one, {one, two}, Epoch(2)}),
                encode_request(set), encode_request(ArbiterQuery{}),
                encode_request(ArbiterVoteRequest{Epoch(4), two, {two}, Epoch(3)})}),
        pieces({wire::encode(wire::ArbiterResponseFrame{7, true, {Epoch(4), two, set}, {}}),
                wire::encode(wire::ArbiterResponseFrame{7, false, {}, "no room"})})};
}

// See fuzz_setup.cc for the meaning of the first byte.
void setup_seeds(Seeds& seeds) {
    const std::string key = "web:" + std::string(32, 'a');
    const std::string conf =
        "# Managed by assentctl.\nnodelist {\nnode {\nnodeid: 3\nring1_addr: a\n}\n}\n"
        "quorum {\n}\n";
    pb::SettingsFile file;
    pb::ClusterSettings& document = *file.mutable_settings();
    settings::set_values(document, {{"groups", "kv,jobs"}, {"arbiters", "third:5409"}});
    settings::add_key(document, "web/2", std::string(16, 'a'), 1);
    document.add_generations()->set_group("jobs");
    pb::NodeIntent& node = *document.add_nodes();
    node.set_id(2);
    node.set_name("beta");
    node.add_addresses("192.0.2.2");
    pb::AgentRequest request;
    pb::NodeIntent& joining = *request.mutable_change()->add_intents() = node;
    joining.set_id(4);
    joining.set_state(pb::NodeIntent::JOINING);
    pb::AgentReply offer;
    offer.add_statuses(R"({"group":"kv","node":3,"cluster_id":"1","voters":[{"node":3}]})");
    for (const auto& [path, contents] :
         {std::pair(kCorosyncConfPath, conf), {kAssentConfPath, kConf}}) {
        offer.add_files()->set_path(path);
        offer.mutable_files()->rbegin()->set_contents(contents);
    }
    const std::string encoded = document.SerializeAsString();
    seeds["fuzz_setup"] = {'\0' + pieces({encoded, request.SerializeAsString()}) + conf,
                           '\1' + pieces({encoded}) + offer.SerializeAsString(),
                           '\5' + pieces({encoded}) + offer.SerializeAsString(),
                           '\2' + pieces({encoded, "assent {\nport: 9\nretired: 1\n}\n", conf}),
                           '\3' + key + "@alpha",
                           '\3' + settings::seal_message(file)};
}

// See fuzz_machine.cc for the meaning of the byte that precedes each piece.
void machine_seeds(Seeds& seeds) {
    using namespace std::string_literals;
    const std::string item =
        "\x84\xa6weight\x01\xa4"
        "data\xc4\x01x\xa5"
        "flags\x91\x92\x01\xc3\xa4tags\x91\xa1t";
    const std::string lead = "\x08\x04\x42\x02\x08\x01"s, upgrade = "\x08\x04\x98\x01\x01"s;
    const std::string state = "\x04\0\0\0\0\0\0\0\x08\x05\x10\x01\x81\xa5items\x81\xa1k"s + item;
    seeds["fuzz_machine"] = {'\0' + pieces({"\x93\xa1k" + item + "\x7f"}) + '\2' +
                                 pieces({"\x91\xa1k"}) + '\1' + pieces({lead}) + '\1' +
                                 pieces({upgrade}),
                             '\3' + pieces({state})};
    const std::string spec =
        R"({"disks":{"1":{"key":{"bytes_b64":"AA=="}}},"links":[[[1,true],""]],)"
        R"("phase":"kRunning","source":{"int":"5"},"children":[{"weight":"NaN"}]})";
    seeds["fuzz_calls"] = {pieces({"", spec, item}),
                           pieces({sample::encode_schema(), "[1]", state})};
}

}  // namespace

int main(int argc, char** argv) {
    if (argc != 2) {
        std::fprintf(stderr, "usage: make_seeds DIRECTORY\n");
        return 64;
    }
    Seeds seeds;
    wire_seeds(seeds);
    request_seeds(seeds);
    member_seeds(seeds);
    ctl_seeds(seeds);
    config_seeds(seeds);
    ledger_seeds(seeds);
    attached_seeds(seeds);
    library_seeds(seeds);
    snapshot_seeds(seeds);
    seeds["fuzz_position"] = {"assent 1 7 9 12 1 2 .", "state............ASNTSTOR"};
    etcd_http_seeds(seeds);
    etcd_store_seeds(seeds);
    arbiter_seeds(seeds);
    machine_seeds(seeds);
    setup_seeds(seeds);
    for (const auto& [target, inputs] : seeds) {
        const std::filesystem::path directory = std::filesystem::path(argv[1]) / target;
        std::filesystem::create_directories(directory);
        for (size_t i = 0; i < inputs.size(); ++i) {
            std::ofstream file(directory / std::to_string(i), std::ios::binary);
            file << inputs[i];
            if (!file.flush()) {
                std::fprintf(stderr, "cannot write to %s\n", directory.c_str());
                return 1;
            }
        }
    }
    return 0;
}
