// Tests leases, claims and transactions in the kv state machine, using an in-memory store. Also
// tests the client side of holding a claim.
#include <gtest/gtest.h>

#include "client/libassent/holder.h"
#include "common/codec/kv_requests.h"
#include "consensus/core/fencing_number.h"
#include "daemon/kv/format.h"
#include "daemon/kv/machine.h"
#include "tests/sim/memory_store.h"

namespace assent::kv {
namespace {

using Op = pb::KvOp;
using Stage = lib::Holder::Stage;

pb::KvOpen make_terms(uint64_t secret, const std::string& claim = {}) {
    pb::KvOpen terms;
    terms.set_secret(secret);
    terms.set_ttl_ms(10'000);
    terms.set_lock(claim);
    return terms;
}

Op op(Op::Kind kind, const std::string& key, const std::string& value = {}, uint64_t number = 0) {
    Op one;
    one.set_kind(kind);
    one.set_key(key);
    one.set_value(value);
    if (kind == Op::PUT)
        one.set_lease(number);
    else
        one.set_number(number);
    return one;
}

std::string encode_txn(const std::vector<Op>& ops) {
    pb::KvWrite write;
    for (const Op& one : ops) *write.mutable_txn()->add_ops() = one;
    return write.SerializeAsString();
}

std::string encode_open(const pb::KvOpen& terms) {
    pb::KvWrite write;
    *write.mutable_open() = terms;
    return write.SerializeAsString();
}

// Returns the write of `assentctl put --lease SECONDS KEY v`.
std::string leased_put(const std::string& key, uint64_t secret) {
    pb::KvWrite write;
    *write.mutable_txn()->add_ops() = op(Op::PUT, key, "v", secret);
    *write.mutable_txn()->mutable_open() = make_terms(secret);
    return write.SerializeAsString();
}

class LeasesTest : public ::testing::Test {
  protected:
    uint64_t fencing_number_ = 0;

    std::string apply(Entry entry) {
        entry.index = next(machine_->applied());
        entry.fencing_number = fencing_number_ =
            std::max(entry.fencing_number, fencing_number_ + 1);
        std::vector<AppliedResult> results;
        machine_->apply({std::make_shared<Entry>(std::move(entry))}, results);
        return results.empty() ? "" : results[0].result;
    }
    pb::KvResult write(const std::string& data) {
        EXPECT_TRUE(machine_->inspect_write(data));
        Entry entry;
        entry.kind = EntryKind::write;
        entry.data = data;
        pb::KvResult result;
        result.ParseFromString(apply(std::move(entry)));
        return result;
    }
    void begin_epoch(int64_t wall_ms) {
        Entry entry;
        entry.kind = EntryKind::epoch;
        entry.fencing_number = fencing_number_from_time(wall_ms);
        apply(std::move(entry));
    }
    // Returns a function that replaces the state with a copy of the current one.
    std::function<void()> back_up() {
        return [this, backup = *store_] {
            machine_.reset();
            *store_ = backup;
            machine_ = std::make_unique<Machine>(*store_, Limits());
        };
    }
    pb::KvResult open(uint64_t secret, const std::string& claim = {}) {
        return write(encode_open(make_terms(secret, claim)));
    }
    void end(const std::vector<uint64_t>& secrets, uint64_t renewed = 0) {
        std::vector<Lease> leases;
        for (const uint64_t secret : secrets) {
            leases.emplace_back().secret = secret;
            leases.back().renewal_index = Index(renewed);
        }
        write(Leases::encode_lease_end(leases, 0));
    }
    std::optional<std::string> get(const std::string& key) {
        return decode_get(*machine_->query(encode_get(key), machine_->applied()))->value;
    }
    pb::KvAnswer run_query(const std::string& query) {
        pb::KvAnswer answer;
        answer.ParseFromString(*machine_->query(query, machine_->applied()));
        return answer;
    }
    // The secret and the fencing number of each lease.
    using LeaseList = std::vector<std::pair<uint64_t, uint64_t>>;
    LeaseList list_leases() {
        pb::KvQuery query;
        query.mutable_secrets();
        LeaseList all;
        const pb::KvAnswer answer = run_query(query.SerializeAsString());
        for (const pb::KvLease& lease : answer.leases())
            all.emplace_back(lease.terms().secret(), lease.fencing_number());
        return all;
    }
    // Continues with a state machine that is loaded from a snapshot of the current state.
    void reload_from_snapshot() {
        auto store = std::make_unique<sim::MemoryStore>();
        auto other = std::make_unique<Machine>(*store, Limits());
        for (std::string bytes; !(bytes = machine_->save_snapshot_chunk(100)->bytes).empty();)
            ASSERT_TRUE(other->load_snapshot_chunk(bytes));
        ASSERT_TRUE(other->install_snapshot(machine_->applied(), machine_->cluster()));
        machine_ = std::move(other);
        store_ = std::move(store);
    }
    uint64_t format() {
        std::string value;
        store_->get(kFormatKey, value);
        return read_number(value).value_or(0);
    }

    std::unique_ptr<sim::MemoryStore> store_ = std::make_unique<sim::MemoryStore>();
    std::unique_ptr<Machine> machine_ = std::make_unique<Machine>(*store_, Limits());
};

// The results of a batch are published together, so a renewal must not share a batch with many
// expiries.
TEST_F(LeasesTest, BatchEndsAfterDeletingManyLeasedKeys) {
    constexpr unsigned kLeases = 3;
    constexpr unsigned kTxnsPerLease = 64;
    std::vector<EntryPtr> end_writes;
    for (uint64_t secret = 1; secret <= kLeases; ++secret) open(secret);
    for (unsigned txn = 0; txn < kLeases * kTxnsPerLease; ++txn) {
        std::vector<Op> ops;
        for (int i = 0; i < kMaxOperations; ++i)
            ops.push_back(
                op(Op::PUT, std::to_string(txn) + "/" + std::to_string(i), "v", txn % kLeases + 1));
        ASSERT_EQ(write(encode_txn(ops)).status(), pb::KV_OK);
    }
    for (uint64_t secret = 1; secret <= kLeases; ++secret) {
        Lease lease;
        lease.secret = secret;
        auto entry = std::make_shared<Entry>();
        entry->index = Index(machine_->applied().value + secret);
        entry->data = Leases::encode_lease_end({lease}, 0);
        end_writes.push_back(entry);
    }
    std::vector<AppliedResult> results;
    ASSERT_EQ(machine_->apply(end_writes, results), 1u);
    EXPECT_EQ(machine_->lease_usage()->leases.keys, (kLeases - 1) * kTxnsPerLease * kMaxOperations);
    for (unsigned txn = 0; txn < kLeases * kTxnsPerLease; ++txn)
        EXPECT_EQ(get(std::to_string(txn) + "/7").has_value(), txn % kLeases != 0) << txn;
}

TEST_F(LeasesTest, ClaimIsGrantedToLongestWaiter) {
    EXPECT_EQ(open(7, "a").fencing_number(), 1u);
    for (const uint64_t secret : {9, 3, 5}) EXPECT_EQ(open(secret, "a").fencing_number(), 0u);
    EXPECT_EQ(open(9, "a").id(), 2u) << "a reopened lease must keep its place in the queue";
    reload_from_snapshot();
    end({7, 9});
    EXPECT_EQ(list_leases(), (LeaseList{{3, 6}, {5, 0}}))
        << "a waiter that ends together with the holder must not be granted the claim";
    end({5});
    end({3});
    EXPECT_EQ(open(7, "a").fencing_number(), 9u);
}

TEST_F(LeasesTest, RenewalOverridesEndThatPredatesIt) {
    open(7, "a");
    open(7, "a");
    end({7}, 1);
    EXPECT_EQ(list_leases(), (LeaseList{{7, 1}}));
    end({7}, 2);
    EXPECT_EQ(list_leases(), LeaseList());
}

TEST_F(LeasesTest, KeyIsAttachedToLeaseOfItsLastWrite) {
    open(1);
    open(2);
    write(encode_txn(
        {op(Op::PUT, "goes", "v", 1), op(Op::PUT, "plain", "v", 1), op(Op::PUT, "moves", "v", 1)}));
    write(encode_put("plain", "w"));
    write(encode_txn({op(Op::PUT, "moves", "w", 2)}));
    reload_from_snapshot();
    end({1});
    EXPECT_EQ(get("goes"), std::nullopt);
    EXPECT_EQ(get("plain"), "w");
    EXPECT_EQ(get("moves"), "w");
    EXPECT_EQ(write(encode_txn({op(Op::DELETE, "plain"), op(Op::PUT, "late", "v", 1)})).status(),
              pb::KV_LEASE_ENDED);
    EXPECT_EQ(get("plain"), "w");
}

TEST_F(LeasesTest, TxnReadsStateBeforeItsOwnWrites) {
    write(encode_put("a", ""));
    const pb::KvResult done = write(encode_txn({op(Op::PUT, "a", "1"), op(Op::IF_VALUE, "a", ""),
                                                op(Op::GET, "a"), op(Op::IF_ABSENT, "b")}));
    EXPECT_EQ(done.status(), pb::KV_OK);
    EXPECT_TRUE(done.items(0).has_value() && done.items(0).value().empty());
    EXPECT_EQ(
        write(encode_txn({op(Op::DELETE, "a"), op(Op::IF_VALUE, "b", "")})).failed_operation(), 2u);
    EXPECT_EQ(write(encode_txn({op(Op::IF_HELD, "nobody's", "", 0)})).failed_operation(), 1u);
    EXPECT_EQ(get("a"), "1");
}

TEST_F(LeasesTest, EachWriteAssignsNewVersion) {
    write(encode_put("a", "1"));
    const auto version = [this] {
        return write(encode_txn({op(Op::GET_VERSION, "a")})).items(0).version();
    };
    const auto if_version = [this](uint64_t v) {
        return write(encode_txn({op(Op::IF_VERSION, "a", "", v)})).status() == pb::KV_OK;
    };
    std::set<uint64_t> seen{0};
    for (const std::string& data :
         {encode_put("b", "1"), encode_put("a", "1"), encode_cas("a", "1", "1"),
          encode_txn({op(Op::PUT, "a", "1")})}) {
        write(data);
        reload_from_snapshot();
        const uint64_t now = version();
        for (const uint64_t before : seen) EXPECT_FALSE(if_version(before));
        EXPECT_TRUE(if_version(now) && seen.insert(now).second);
    }
    write(encode_del("a"));
    EXPECT_TRUE(if_version(0));
}

TEST_F(LeasesTest, QueriesReturnVersions) {
    write(encode_put("a", "1"));
    const uint64_t version = run_query(encode_get("a")).version();
    EXPECT_NE(version, 0u);
    EXPECT_EQ(run_query(encode_scan("", 0)).entries(0).version(), version);
    EXPECT_EQ(write(encode_txn({op(Op::IF_VERSION, "a", "", version)})).status(), pb::KV_OK);
    pb::KvQuery query;
    *query.mutable_txn()->add_ops() = op(Op::DELETE, "a");
    EXPECT_FALSE(machine_->query(query.SerializeAsString(), machine_->applied()));
}

TEST_F(LeasesTest, EffectsSurviveASnapshot) {
    using Kind = WriteEffect::Kind;
    open(1, "");
    write(leased_put("k", 1));
    write(encode_cas("k", "other", "2"));
    write(encode_txn({op(Op::IF_ABSENT, "k"), op(Op::DELETE, "k")}));
    end({1});
    for (int round = 0; round < 2; ++round, reload_from_snapshot()) {
        EXPECT_EQ(machine_->find_effect(Index(2))->kind, Kind::performed);
        EXPECT_EQ(machine_->find_effect(Index(3))->kind, Kind::refused);
        EXPECT_EQ(machine_->find_effect(Index(4))->kind, Kind::refused);
        EXPECT_EQ(machine_->find_effect(Index(5))->expired_keys->data(), PackedKeys({"k"}).data());
        EXPECT_EQ(machine_->find_effect(Index(6))->kind, Kind::pending);
    }
}

TEST_F(LeasesTest, OldEffectsAreForgotten) {
    EffectLog effects(*store_);
    const std::vector<std::string> third(kMaxEffectBytes / 3 / 4096, std::string(4096, 'k'));
    for (uint64_t index = 1; index <= 3; ++index) effects.record_deletion(Index(index), third);
    std::string discarded;
    ASSERT_TRUE(store_->get(kDiscardedEffectsKey, discarded));
    effects.load(Index(3), Index(read_number(discarded).value()));
    EXPECT_EQ(effects.find(Index(1)).kind, WriteEffect::Kind::forgotten);
    EXPECT_TRUE(effects.find(Index(2)).expired_keys);
}

TEST_F(LeasesTest, KeysOfAnOlderSnapshotGetVersions) {
    store_->put("k:a", "old");
    store_->put("v:a", encode_number(7));
    write(encode_del("b"));
    reload_from_snapshot();
    EXPECT_EQ(get("a"), "old");
    const uint64_t version = run_query(encode_get("a")).version();
    EXPECT_NE(version, 0u);
    EXPECT_EQ(write(encode_txn({op(Op::IF_VERSION, "a", "", version)})).status(), pb::KV_OK);
}

TEST_F(LeasesTest, NewStoreHasTheCurrentFormat) {
    write(encode_put("a", "1"));
    EXPECT_EQ(format(), kFormat);
}

TEST_F(LeasesTest, StoreOfAnotherFormatIsRefused) {
    for (const uint64_t other : {kFormat - 1, kFormat + 1}) {
        store_->put(kFormatKey, encode_number(other));
        write(encode_put("a", "1"));
        EXPECT_THROW(Machine(*store_, Limits()), Failure);
        EXPECT_EQ(format(), other);
    }
}

TEST_F(LeasesTest, SnapshotOfAnOlderFormatIsLoadedInTheCurrentFormat) {
    store_->put(kFormatKey, encode_number(kFormat - 1));
    open(7, "a");
    reload_from_snapshot();
    EXPECT_EQ(format(), kFormat);
    EXPECT_EQ(list_leases(), (LeaseList{{7, 1}}));
}

TEST_F(LeasesTest, SnapshotOfATooOldFormatIsRefused) {
    store_->put(kFormatKey, encode_number(kMinSnapshotFormat - 1));
    write(encode_put("a", "1"));
    EXPECT_FALSE(machine_->load_snapshot_chunk(machine_->save_snapshot_chunk(1'000)->bytes));
}

TEST_F(LeasesTest, SnapshotOfANewerFormatIsRefused) {
    store_->put(kFormatKey, encode_number(kFormat + 1));
    write(encode_put("a", "1"));
    EXPECT_FALSE(machine_->load_snapshot_chunk(machine_->save_snapshot_chunk(1'000)->bytes));
}

TEST_F(LeasesTest, NumbersGrowAfterARestoreFromBackup) {
    begin_epoch(5'000'000);
    EXPECT_EQ(open(1, "a").fencing_number(), 5'000'000'001u);
    open(2, "a");
    const auto restore = back_up();
    const uint64_t lost = open(3, "b").fencing_number();
    restore();
    begin_epoch(5'000'001);
    EXPECT_GT(open(4, "b").fencing_number(), lost);
    end({1});
    EXPECT_GT(list_leases().front().second, lost)
        << "the number of a waiter from before the backup";
}

TEST_F(LeasesTest, LeasesFromABackupCanOnlyExpire) {
    const auto change_cluster = [this](ClusterId cluster, Epoch epoch) {
        Entry entry;
        entry.kind = EntryKind::config;
        entry.epoch = epoch;
        entry.config = std::make_shared<Config>(
            Config{cluster, {}, {}, {machine_->cluster(), machine_->applied()}});
        apply(std::move(entry));
    };
    const auto renew = [this](uint64_t secret) {
        pb::KvWrite renewal;
        renewal.mutable_renew()->set_secret(secret);
        return write(renewal.SerializeAsString()).status();
    };
    change_cluster({1, 1}, Epoch(0));
    open(1, "a");
    change_cluster({2, 2}, Epoch(7));
    EXPECT_EQ(renew(1), pb::KV_OK) << "after a forced recovery";
    change_cluster({3, 3}, Epoch(0));
    open(2, "a");
    for (int round = 0; round < 2; ++round, reload_from_snapshot()) {
        EXPECT_EQ(renew(1), pb::KV_LEASE_ENDED);
        EXPECT_EQ(open(1, "a").status(), pb::KV_LEASE_ENDED);
        EXPECT_EQ(write(leased_put("k", 1)).status(), pb::KV_LEASE_ENDED);
        EXPECT_EQ(renew(2), pb::KV_OK);
    }
    end({1});
    EXPECT_NE(list_leases().at(0).second, 0u);
}

TEST_F(LeasesTest, VersionsDoNotRepeatAfterARestoreFromBackup) {
    begin_epoch(5'000'000);
    const auto restore = back_up();
    uint64_t now_ms = 5'000'000;
    std::set<uint64_t> lost;
    for (const char* value : {"lost", "new"}) {
        begin_epoch(++now_ms);
        for (int i = 0; i < 2; ++i) {
            write(encode_put("a", value));
            const uint64_t version =
                write(encode_txn({op(Op::GET_VERSION, "a")})).items(0).version();
            EXPECT_TRUE(lost.insert(version).second) << value << " " << i;
            EXPECT_EQ(write(encode_txn({op(Op::IF_VERSION, "a", "", version)})).status(),
                      pb::KV_OK);
        }
        if (lost.size() == 2) restore();
    }
}

TEST_F(LeasesTest, ClientClocksDoNotMoveNumbers) {
    begin_epoch(5'000'000);
    pb::KvOpen terms = make_terms(1, "a");
    terms.set_now_ms(9'000'000);
    EXPECT_EQ(write(encode_open(terms)).fencing_number(), 5'000'000'001u);
}

TEST_F(LeasesTest, RenewalsAndExpiriesMayUseTheDiskReserve) {
    pb::KvWrite renew;
    renew.mutable_renew()->set_secret(1);
    EXPECT_TRUE(machine_->inspect_write(renew.SerializeAsString())->may_use_disk_reserve);
    EXPECT_TRUE(
        machine_->inspect_write(lib::Holder::make_release_write(1, 0))->may_use_disk_reserve);
    EXPECT_FALSE(machine_->inspect_write(encode_open(make_terms(1, "a")))->may_use_disk_reserve);
    EXPECT_FALSE(
        machine_->inspect_write(encode_txn({op(Op::PUT, "a", "1", 1)}))->may_use_disk_reserve);
}

TEST_F(LeasesTest, RefreshingAKeyLeavesNoEmptyLease) {
    for (const uint64_t secret : {3, 4, 5}) {
        write(leased_put("a", secret));
        reload_from_snapshot();
        EXPECT_EQ(list_leases(), (LeaseList{{secret, 0}}));
    }
    write(encode_txn({op(Op::PUT, "a", "again", 5)}));
    EXPECT_EQ(list_leases(), (LeaseList{{5, 0}}));
    for (const std::string& data : {encode_del("a"), encode_put("a", "1"),
                                    encode_cas("a", "v", "1"), encode_txn({op(Op::DELETE, "a")})}) {
        write(leased_put("a", 6));
        write(data);
        EXPECT_EQ(list_leases(), LeaseList());
        EXPECT_EQ(machine_->lease_usage()->leases.bytes, 0u);
    }
}

TEST_F(LeasesTest, GrantedOrRenewedLeaseOutlivesItsKeys) {
    open(1);
    write(encode_txn({op(Op::PUT, "a", "v", 1)}));
    write(leased_put("b", 2));
    open(2);
    write(encode_txn({op(Op::DELETE, "a"), op(Op::DELETE, "b")}));
    EXPECT_EQ(list_leases(), (LeaseList{{1, 0}, {2, 0}}));
}

TEST_F(LeasesTest, FullLeaseQuotaBlocksNeitherClaimsNorRefreshes) {
    const auto key = [](uint64_t n) { return std::string(4'000, 'k') + std::to_string(n); };
    uint64_t secret = 1;
    while (write(leased_put(key(secret), secret)).status() == pb::KV_OK)
        ASSERT_LT(++secret, 20'000u);
    while (open(++secret).status() == pb::KV_OK) ASSERT_LT(secret, 20'000u);
    EXPECT_LE(machine_->lease_usage()->leases.bytes, kLeaseQuotaBytes);
    EXPECT_NE(open(++secret, "claim").fencing_number(), 0u);
    EXPECT_EQ(write(leased_put(key(1), ++secret)).status(), pb::KV_OK);
    EXPECT_EQ(write(encode_txn({op(Op::PUT, key(2), "again", 2)})).status(), pb::KV_OK);
    EXPECT_EQ(write(leased_put("new", ++secret)).status(), pb::KV_TOO_LARGE);
}

TEST_F(LeasesTest, UsageIsTheSameAfterARestart) {
    const auto usage = [this] {
        const LeaseUsage u = *machine_->lease_usage();
        return std::vector{u.leases.count,   u.leases.keys,  u.claims.held,
                           u.claims.waiting, u.leases.bytes, u.claims.bytes};
    };
    for (const uint64_t secret : {1, 2, 3}) open(secret, "a");
    write(leased_put("key", 4));
    write(lib::Holder::make_release_write(1, 1'800'000'000'000));
    const std::vector<uint64_t> live = usage();
    EXPECT_EQ(std::vector(live.begin(), live.begin() + 4), (std::vector<uint64_t>{1, 1, 1, 1}));
    reload_from_snapshot();
    EXPECT_EQ(usage(), live);
    end({2, 3, 4});
    EXPECT_EQ(usage(), std::vector<uint64_t>(6, 0));
}

TEST_F(LeasesTest, FieldWithWrongWireTypeIsRefused) {
    const auto field = [](int number, const std::string& bytes) {
        return std::string{char(number << 3 | 2), char(bytes.size() | 0x80),
                           char(bytes.size() >> 7)} +
               bytes;
    };
    const std::string data =
        field(5, make_terms(1).SerializeAsString() + field(8, std::string(10'000, 'x')));
    EXPECT_FALSE(machine_->inspect_write(data));
}

TEST_F(LeasesTest, EnforcesLeaseQuota) {
    open(1);
    std::vector<Op> ops(128);
    pb::KvStatus status = pb::KV_OK;
    for (int n = 0; n < 200 && status == pb::KV_OK; ++n) {
        for (size_t i = 0; i < ops.size(); ++i)
            ops[i] = op(Op::PUT, std::string(4'000, 'k') + std::to_string(n * 128 + i), "", 1);
        status = write(encode_txn(ops)).status();
    }
    EXPECT_EQ(status, pb::KV_TOO_LARGE);
    end({1});
    open(1);
    EXPECT_EQ(write(encode_txn(ops)).status(), pb::KV_OK);
    write(encode_put("large", std::string(1 << 20, 'v')));
    EXPECT_EQ(write(encode_txn(std::vector(3, op(Op::GET, "large")))).status(), pb::KV_TOO_LARGE);
}

TEST_F(LeasesTest, RejectsWritesThatOtherVersionsWouldInterpretDifferently) {
    Op unknown = op(Op::PUT, "a");
    unknown.set_kind(Op::Kind(9));
    pb::KvOpen brief = make_terms(1), without_owner = make_terms(1);
    brief.set_ttl_ms(999);
    without_owner.set_ends_with(pb::KV_BOOT);
    const std::string new_field("\x22\x09\x0a\x07\x08\x07\x12\x01k\x30\x01");
    for (const std::string& data :
         {encode_txn({unknown}), encode_txn(std::vector(129, op(Op::GET, "a"))),
          encode_txn({op(Op::GET, "")}), encode_open(brief), encode_open(without_owner),
          encode_open(make_terms(0)), new_field})
        EXPECT_FALSE(machine_->inspect_write(data));
}

TEST_F(LeasesTest, HidesSecretsFromWatchersAndReaders) {
    const uint64_t secret = 0x4141414141414141;
    pb::KvWrite renew;
    renew.mutable_renew()->set_secret(secret);
    for (const std::string& data :
         {encode_open(make_terms(secret, "a")), encode_txn({op(Op::PUT, "k", "v", secret)}),
          renew.SerializeAsString(), lib::Holder::make_release_write(secret, 0)})
        EXPECT_EQ(redact_secrets(data, std::bit_not<uint64_t>())->find("AAAA"), std::string::npos);
    open(secret, "a");
    pb::KvQuery query;
    query.mutable_secrets();
    const std::string hidden = encode_get("k") + query.SerializeAsString();
    EXPECT_TRUE(machine_->is_secrets_query(query.SerializeAsString()));
    EXPECT_TRUE(machine_->is_secrets_query(hidden) ||
                run_query(hidden).leases(0).terms().secret() == 0);
}

class HolderTest : public LeasesTest {
  protected:
    static constexpr int64_t kSecond = 1'000'000;
    void round(lib::Holder& holder, int64_t sent_us, int64_t received_us) {
        pb::Reply reply;
        reply.set_result(write(holder.take_due_write(sent_us, 0).value()).SerializeAsString());
        holder.handle_write_reply(reply, received_us);
    }
};

TEST_F(HolderTest, TrustsClaimForHalfTtlFromSendTime) {
    lib::Holder holder(make_terms(1, "a"));
    round(holder, 0, 3 * kSecond);
    EXPECT_EQ(holder.stage(5 * kSecond - 1), Stage::held);
    EXPECT_EQ(holder.stage(5 * kSecond), Stage::in_doubt);
    round(holder, 9 * kSecond, 9 * kSecond);
    EXPECT_EQ(holder.stage(13 * kSecond), Stage::held);
    EXPECT_EQ(holder.fencing_number(), 1u);
}

TEST_F(HolderTest, GrantUndoneByRestoreEndsLease) {
    open(1, "a");
    lib::Holder holder(make_terms(2, "a"));
    round(holder, 0, 0);
    // This grant comes from the cluster as it was before the restore.
    pb::Reply grant_reply;
    grant_reply.set_index(20);
    holder.handle_wait_reply(grant_reply, 0);
    ASSERT_EQ(holder.stage(0), Stage::held);
    round(holder, kSecond, kSecond);
    EXPECT_EQ(holder.stage(kSecond), Stage::ended);
}

// After a restore, the lease with the waiter's id belongs to another client, which holds a claim.
TEST_F(HolderTest, IgnoresGrantInNewSessionIfLeaseWasLostInRestore) {
    open(1, "a");
    lib::Holder holder(make_terms(2, "a"));
    round(holder, 0, 0);
    ASSERT_NE(holder.take_due_wait(0), 0u);
    end({2});
    holder.note_new_session();
    pb::Reply grant;
    grant.set_index(20);
    holder.handle_wait_reply(grant, 0);
    EXPECT_EQ(holder.stage(0), Stage::waiting);
    EXPECT_EQ(holder.fencing_number(), 0u);
    round(holder, 1, 1);
    EXPECT_TRUE(holder.expired_while_waiting());
}

TEST_F(HolderTest, AcceptsGrantInNewSessionAfterRenewal) {
    open(1, "a");
    lib::Holder holder(make_terms(2, "a"));
    round(holder, 0, 0);
    holder.note_new_session();
    round(holder, 1, 1);
    ASSERT_NE(holder.take_due_wait(1), 0u);
    pb::Reply grant;
    grant.set_index(20);
    holder.handle_wait_reply(grant, 1);
    EXPECT_EQ(holder.stage(1), Stage::held);
}

TEST_F(HolderTest, DoesNotAdoptLeaseReopenedByDelayedWrite) {
    lib::Holder holder(make_terms(1, "a"));
    round(holder, 0, 0);
    end({1});
    open(1, "a");
    round(holder, kSecond, kSecond);
    EXPECT_EQ(holder.stage(kSecond), Stage::ended);
}

}  // namespace
}  // namespace assent::kv
