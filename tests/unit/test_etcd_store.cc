// Tests the store of assent-etcd with examples, and with random commands against a simple model.

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <random>

#include "base/failure.h"
#include "etcd/store/store.h"
#include "etcd/store/validation.h"

namespace assent::etcd {
namespace {

const std::string kToTheEnd(1, '\0');

template <typename Message> Message parse(const std::string& text) {
    Message message;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
    return message;
}

class EtcdStore : public testing::Test {
  protected:
    Status run(const std::string& text) {
        return store->apply(parse<pb::Command>(text), {++index, 0}, &result);
    }
    // Runs a command that must succeed.
    void apply(const std::string& text) { ASSERT_EQ(run(text).message, "") << text; }
    void put(const std::string& key, const std::string& value = "v") {
        apply("put { key: '" + key + "' value: '" + value + "' }");
    }
    // Returns "key=value " for each key, or the error message.
    std::string read(const std::string& text) {
        const Status status = store->read_range(parse<pb::RangeRequest>(text), range);
        std::string found = status.message;
        for (const RecordPtr& record : range.records)
            found += record->key + "=" + record->value + " ";
        return found;
    }
    bool holds(const std::string& compare) {
        pb::TxnResponse response;
        const auto request = parse<pb::TxnRequest>("compare { " + compare + " }");
        EXPECT_TRUE(store->read_txn(request, response).is_ok());
        return response.succeeded();
    }
    void reload() { store = std::make_unique<Store>(store->make_image()); }

    std::unique_ptr<Store> store = std::make_unique<Store>();
    pb::CommandResult result;
    RangeResult range;
    uint64_t index = 0;
};

std::string validate(const std::string& text) {
    return validate_command(parse<pb::Command>(text)).message;
}

TEST(EtcdValidation, RejectsMalformedRequests) {
    EXPECT_EQ(validate("put {}"), "etcdserver: key is not provided");
    EXPECT_EQ(validate("txn { compare {} }"), "etcdserver: key is not provided");
    EXPECT_EQ(validate("put { key: 'a' value: 'v' ignore_value: true }"),
              "etcdserver: value is provided");
    EXPECT_EQ(validate("put { key: 'a' lease: 1 ignore_lease: true }"),
              "etcdserver: lease is provided");
    EXPECT_EQ(validate("grant { TTL: 9000000001 }"), "etcdserver: too large lease TTL");
    EXPECT_EQ(validate("txn { failure { request_range { key: 'a' sort_order: 7 } } }"),
              "etcdserver: invalid sort option");
    EXPECT_NE(validate("txn { success {} }"), "");
    EXPECT_NE(validate("import_keys { kvs { key: 'a' } }"), "");
    EXPECT_NE(validate("bump_revision { minimum: 9223372036854775807 }"), "");
    EXPECT_NE(validate(""), "");
}

TEST(EtcdValidation, LimitsOperationsAndDepth) {
    pb::TxnRequest txn;
    for (int i = 0; i < 127; ++i) txn.add_compare()->set_key("a");
    pb::TxnRequest& nested = *txn.add_success()->mutable_request_txn();
    nested.add_compare()->set_key("a");
    EXPECT_TRUE(validate_txn(txn).is_ok());
    nested.add_compare()->set_key("a");
    EXPECT_EQ(validate_txn(txn).message, "etcdserver: too many operations in txn request");

    pb::Entry entry;
    pb::Command& command = *entry.add_commands();
    pb::TxnRequest* deepest = command.mutable_txn();
    for (int i = 1; i < 32; ++i) deepest = deepest->add_success()->mutable_request_txn();
    EXPECT_TRUE(validate_command(command).is_ok());
    EXPECT_TRUE(pb::Entry().ParseFromString(entry.SerializeAsString()));
    deepest->add_success()->mutable_request_txn();
    EXPECT_EQ(validate_command(command).code, Code::invalid_argument);
}

TEST(EtcdValidation, FindsDuplicateKeysAsEtcdDoes) {
    const std::string duplicate = "etcdserver: duplicate key given in txn request";
    const std::string put = "{ request_put { key: 'm' } }";
    const auto remove = [](const std::string& first, const std::string& end) {
        return " success { request_delete_range { key: '" + first + "' range_end: '" + end +
               "' } }";
    };
    const auto validate_with_put = [&](const std::string& others) {
        return validate("txn { success " + put + others + " }");
    };
    EXPECT_EQ(validate_with_put("success " + put), duplicate);
    EXPECT_EQ(validate_with_put("failure " + put), "");
    EXPECT_EQ(validate_with_put(remove("m", "")), duplicate);
    EXPECT_EQ(validate_with_put(remove("a", "z") + remove("b", "c")), duplicate);
    EXPECT_EQ(validate_with_put(remove("b", "c") + remove("a", "z")), duplicate);
    EXPECT_EQ(validate_with_put(remove("a", "m") + remove("n", "z")), "");
    EXPECT_EQ(validate_with_put(remove("a", "\\0")), "");
    EXPECT_EQ(validate_with_put("success { request_txn { failure " + put + " } }"), duplicate);
    EXPECT_EQ(validate_with_put("success { request_txn {" + remove("a", "z") + " } }"), duplicate);
    EXPECT_EQ(validate("txn { success { request_txn { success " + put + "failure " + put + "}}}"),
              "");
}

TEST_F(EtcdStore, LimitsTheRequestSizeOnlyBeforeTheLedger) {
    pb::Command command;
    command.mutable_put()->set_key("a");
    command.mutable_put()->set_value(std::string(kMaxRequestBytes, 'x'));
    EXPECT_EQ(validate_command(command), kTooLarge);
    EXPECT_TRUE(store->apply(command, {}, nullptr).is_ok());
}

TEST_F(EtcdStore, PutsKeepTheValueOrLeaseOnRequest) {
    apply("grant { ID: 7 TTL: 10 }");
    apply("put { key: 'a' value: '1' lease: 7 }");
    apply("put { key: 'a' value: '2' ignore_lease: true prev_kv: true }");
    EXPECT_EQ(result.put().prev_kv().value(), "1");
    EXPECT_EQ(result.put().header().revision(), 3);
    EXPECT_EQ(store->find("a")->lease, 7);
    apply("put { key: 'a' ignore_value: true }");
    EXPECT_EQ(store->find("a")->value, "2");
    EXPECT_TRUE(store->leases().at(7).keys.empty());

    const std::string invalid = "{ key: 'b' lease: 8 ignore_value: true }";
    EXPECT_EQ(run("put " + invalid), kLeaseNotFound);
    EXPECT_EQ(run("txn { success { request_put " + invalid + " } }").message,
              "etcdserver: key not found");
}

TEST_F(EtcdStore, SortsAndFiltersRanges) {
    put("a", "3");
    put("b", "2");
    put("c", "1");
    const std::string all = "key: 'a' range_end: '\\0' ";
    EXPECT_EQ(read(all + "sort_target: VALUE"), "c=1 b=2 a=3 ");
    EXPECT_EQ(read(all + "sort_target: VALUE sort_order: ASCEND limit: 1"), "c=1 ");
    // Without an order, only limit + 1 keys are sorted.
    EXPECT_EQ(read(all + "sort_target: VALUE limit: 1"), "b=2 ");
    EXPECT_EQ(read(all + "sort_target: VERSION sort_order: DESCEND"), "a=3 b=2 c=1 ");
    EXPECT_EQ(read(all + "min_mod_revision: 3 max_create_revision: 3 limit: 1"), "b=2 ");
    EXPECT_EQ(range.count, 3);
    EXPECT_FALSE(range.has_more);
    EXPECT_EQ(read(all + "count_only: true limit: 1"), "");
    EXPECT_EQ(range.count, 3);
    EXPECT_EQ(read("key: 'c' range_end: 'a'"), "");

    read(all + "keys_only: true");
    pb::RangeResponse response;
    range.copy_to(response);
    EXPECT_EQ(response.kvs(0).value(), "");
}

TEST_F(EtcdStore, ComparesAsEtcdDoes) {
    put("a", "1");
    put("b", "2");
    EXPECT_TRUE(holds("key: 'x' target: MOD mod_revision: 0"));
    EXPECT_FALSE(holds("key: 'x' target: VALUE result: NOT_EQUAL value: '1'"));
    // Without a target, the value is ignored and the version is compared with 0.
    EXPECT_FALSE(holds("key: 'a' value: '1'"));
    EXPECT_TRUE(holds("key: 'a' range_end: 'z' target: VALUE result: LESS value: '3'"));
    EXPECT_FALSE(
        holds("key: 'a' range_end: 'z' target: CREATE result: GREATER create_revision: 2"));
}

TEST_F(EtcdStore, RangesButNotComparisonsSeeTheWritesOfTheirTransaction) {
    apply(R"(txn { success { request_range { key: 'a' } }
                   success { request_put { key: 'a' } }
                   success { request_range { key: 'a' } }
                   success { request_range { key: 'a' revision: 1 } }
                   success { request_txn { compare { key: 'a' version: 0 } } } })");
    const auto& responses = result.txn().responses();
    EXPECT_EQ(responses[0].response_range().header().revision(), 1);
    EXPECT_EQ(responses[2].response_range().header().revision(), 2);
    EXPECT_EQ(responses[2].response_range().count(), 1);
    EXPECT_EQ(responses[3].response_range().count(), 0);
    EXPECT_TRUE(responses[4].response_txn().succeeded());
    EXPECT_EQ(responses[4].response_txn().header().revision(), 0);
}

TEST_F(EtcdStore, FailsATransactionAsAWholeAlsoWithoutAResult) {
    put("large", std::string(1 << 17, 'x'));
    apply("compact { revision: 2 }");
    const uint64_t digest = store->digest();
    auto command = parse<pb::Command>("txn { success { request_put { key: 'a' } } }");
    pb::RangeRequest& request = *command.mutable_txn()->add_success()->mutable_request_range();
    request.set_key("a");
    request.set_revision(1);
    EXPECT_EQ(store->apply(command, {}, nullptr), kCompacted);
    request.set_revision(3);
    EXPECT_EQ(store->apply(command, {}, nullptr), kFutureRevision);
    request.set_revision(0);
    for (int i = 0; i < 50 * 50; ++i) {
        if (i % 50 == 0) command.mutable_txn()->add_success();
        auto& nested = *command.mutable_txn()->mutable_success()->rbegin()->mutable_request_txn();
        nested.add_success()->mutable_request_range()->set_key("large");
    }
    EXPECT_EQ(store->apply(command, {}, nullptr).code, Code::resource_exhausted);
    EXPECT_EQ(store->digest(), digest);
}

TEST_F(EtcdStore, KeepsEventsAtTheCompactedRevisionWithoutTheirPredecessors) {
    put("a");
    apply("delete_range { key: 'a' }");
    EXPECT_TRUE(store->find_event(3)->previous);
    EXPECT_EQ(run("compact { revision: 4 }"), kFutureRevision);
    apply("compact { revision: 3 }");
    EXPECT_EQ(run("compact { revision: 3 }"), kCompacted);
    EXPECT_EQ(read("key: 'a' revision: 2"), kCompacted.message);
    EXPECT_FALSE(store->find_event(3)->previous);
    EXPECT_FALSE(store->collect_garbage(100));
    reload();
    ASSERT_EQ(store->events().size(), 1u);
    EXPECT_TRUE(store->events()[0].record->is_deletion());
    EXPECT_FALSE(store->events()[0].previous);
}

TEST_F(EtcdStore, LeasesBelongToTheirUserAndHolder) {
    const std::string owner = " caller { user: 'u' node: 1 uid: 5 }";
    EXPECT_EQ(run("grant { TTL: 5 }").message, "etcdserver: lease already exists");
    apply("grant { ID: 7 TTL: -1 }" + owner);
    EXPECT_EQ(result.lease().ttl(), 2);
    EXPECT_EQ(run("grant { ID: 7 }").message, "etcdserver: lease already exists");
    for (const std::string command :
         {"keep_alive { ID: 7 }", "revoke { ID: 7 }", "put { key: 'a' lease: 7 }"}) {
        EXPECT_EQ(run(command + " caller { user: 'other' }"), kPermissionDenied);
    }
    apply("keep_alive { ID: 7 }" + owner);
    EXPECT_EQ(store->leases().at(7).lease.holder().node(), 1u);
    apply("keep_alive { ID: 7 } caller { node: 1 uid: 6 }");
    EXPECT_EQ(store->leases().at(7).lease.holder().node(), 0u);

    const uint64_t renewed = index;
    apply("put { key: 'a' lease: 7 }");
    EXPECT_EQ(run("expire { id: 7 renewed: 2 }").code, Code::failed_precondition);
    apply("expire { id: 7 renewed: " + std::to_string(renewed) + " }");
    EXPECT_EQ(result.other().header().revision(), 3);
    EXPECT_FALSE(store->find("a"));
    EXPECT_EQ(run("revoke { ID: 7 }"), kLeaseNotFound);
    apply("keep_alive { ID: 7 }");
    EXPECT_EQ(result.lease().ttl(), 0);
}

// The store has 20 keys, each with a value that takes 10 units to copy.
class EtcdWork : public EtcdStore {
  protected:
    void SetUp() override {
        for (int i = 10; i < 30; ++i) put("k" + std::to_string(i), value);
    }
    Status run_limited(const std::string& text, uint64_t max_units, bool wants_result = true) {
        WorkMeter work(max_units);
        Status status = store->apply(parse<pb::Command>(text), {++index, 0}, work,
                                     wants_result ? &result : nullptr);
        units = work.units();
        return status;
    }
    static std::string make_range_txn(const std::string& options) {
        return "txn { success { request_range { key: 'k' range_end: 'l' " + options + " } } }";
    }

    const std::string value = std::string(10 * kBytesPerUnit, 'v');
    uint64_t units = 0;
};

// The exact numbers matter, because all replicas must refuse the same commands.
TEST_F(EtcdWork, CommandAboveTheLimitChangesNothing) {
    const std::pair<std::string, uint64_t> cases[] = {
        {make_range_txn("count_only: true"), 20},
        {make_range_txn("count_only: true revision: 2"), 20 + 20 * 4},
        {make_range_txn(""), 20 + 20 * 13},
        {make_range_txn("limit: 1 sort_order: ASCEND sort_target: MOD"), 20 + 20 * 5 + 13},
        {make_range_txn("limit: 1 sort_order: ASCEND sort_target: VALUE"), 20 + 220 * 5 + 13},
        {"txn { compare { key: 'k' range_end: 'l' target: VALUE value: '" + value + "' } }", 220},
        {"txn { success { request_put { key: 'a' } } success { request_txn {"
         " success { request_put { key: 'k10' ignore_value: true } } } } }",
         16 + 36},
        {"delete_range { key: 'k' range_end: 'l' }", 20 * 26}};
    for (const auto& [command, needed] : cases) {
        const uint64_t digest = store->digest();
        for (const bool wants_result : {false, true}) {
            EXPECT_EQ(run_limited(command, needed - 1, wants_result).code, Code::resource_exhausted)
                << command;
            EXPECT_EQ(store->digest(), digest);
        }
        EXPECT_EQ(run_limited(command, needed).message, "") << command;
    }
}

TEST_F(EtcdWork, UnitsAndResultsDoNotDependOnGarbageCollectionOrRestarts) {
    apply("delete_range { key: 'k15' range_end: 'l' }");
    put("a");
    const std::string revision = std::to_string(store->revision());
    apply("compact { revision: " + revision + " }");
    for (const char* key : {"k14", "k10", "k10", "k20"}) put(key);
    apply("delete_range { key: 'k12' }");
    const auto observe = [&] {
        std::string observed;
        for (const char* options : {"", " limit: 1", " sort_order: DESCEND"}) {
            EXPECT_TRUE(
                run_limited(make_range_txn("revision: " + revision + options), 999).is_ok());
            EXPECT_EQ(result.txn().responses(0).response_range().count(), 5);
            observed += std::to_string(units) + result.DebugString();
        }
        return observed;
    };
    const std::string expected = observe();
    while (store->collect_garbage(5)) EXPECT_EQ(observe(), expected);
    reload();
    EXPECT_EQ(observe(), expected);
}

TEST_F(EtcdWork, LeaseTakesOnlyAsManyKeysAsOneCommandCanDelete) {
    const auto attach = [this](char name) {
        return run_limited("put { lease: 7 key: '" + std::string(64, name) + "' }", 59).code;
    };
    apply("grant { ID: 7 }");
    for (const char name : {'a', 'b', 'b'}) EXPECT_EQ(attach(name), Code::ok);
    EXPECT_EQ(attach('c'), Code::resource_exhausted);
    EXPECT_EQ(store->leases().at(7).measure_revocation(), 40u);
    reload();
    EXPECT_EQ(attach('c'), Code::resource_exhausted);
    EXPECT_TRUE(run_limited("revoke { ID: 7 }", 10).is_ok());
    EXPECT_EQ(units, 10u);
    EXPECT_EQ(store->key_count(), 20u);
}

// Kubernetes and Patroni write with this kind of transaction.
TEST_F(EtcdWork, LargestCompareAndSwapIsFarBelowTheLimit) {
    const std::string large(kMaxRequestBytes - 100, 'v');
    put("a", large);
    for (const bool succeeds : {true, false}) {
        EXPECT_TRUE(run_limited("txn { compare { key: 'a' target: VERSION version: 1 }"
                                " failure { request_range { key: 'a' } }"
                                " success { request_put { key: 'a' value: '" +
                                    large + "' } } }",
                                kMaxWorkUnits / 500)
                        .is_ok());
        EXPECT_EQ(result.txn().succeeded(), succeeds);
    }
}

TEST_F(EtcdStore, RefusesGrowthWhileTheAlarmIsActive) {
    apply("grant { ID: 7 }");
    put("a");
    apply("set_quota_bytes: " + std::to_string(store->size_bytes()));
    EXPECT_EQ(run("put { key: 'a' }"), kNoSpace);
    EXPECT_EQ(store->revision(), 2);
    apply("alarm {}");
    ASSERT_EQ(result.alarm().alarms_size(), 1);
    EXPECT_EQ(result.alarm().alarms(0).memberid(), 1u);

    apply("keep_alive { ID: 7 }");
    apply("txn { success { request_delete_range { key: 'a' } } }");
    apply("revoke { ID: 7 }");
    apply("compact { revision: 3 }");
    for (const char* command : {"put { key: 'a' }", "txn { failure { request_put { key: 'a' } } }",
                                "grant { ID: 8 }", "import_keys {}"}) {
        EXPECT_EQ(run(command), kNoSpace) << command;
    }
    apply("alarm { action: DEACTIVATE alarm: NOSPACE memberID: 99 }");
    EXPECT_EQ(result.alarm().alarms_size(), 1);
    apply("grant { ID: 8 }");
    EXPECT_EQ(run("grant { ID: 9 }"), kNoSpace);
    apply("alarm { action: DEACTIVATE alarm: NOSPACE }");
    apply("alarm { action: ACTIVATE alarm: NOSPACE memberID: 5 }");
    EXPECT_EQ(store->metadata().no_space_member(), 5u);
}

TEST_F(EtcdStore, RollsBackATransactionWhoseResultIsTooLarge) {
    apply("grant { ID: 7 }");
    put("a");
    const auto command = parse<pb::Command>(R"(txn {
        success { request_put { key: 'b' lease: 7 } }
        success { request_range { key: 'a' range_end: 'z' limit: 1 } } })");
    EXPECT_EQ(store->apply(command, {.max_result_bytes = 1}, &result).code,
              Code::resource_exhausted);
    EXPECT_EQ(store->key_count(), 1u);
    EXPECT_TRUE(store->leases().at(7).keys.empty());
}

TEST_F(EtcdStore, BumpsAndImportsCompactAllEarlierRevisions) {
    put("a");
    ASSERT_TRUE(store->apply(parse<pb::Command>("bump_revision {}"), {1, 50}, nullptr).is_ok());
    EXPECT_EQ(store->revision(), 50);
    apply("bump_revision { minimum: 10 }");
    EXPECT_EQ(read("key: 'a' revision: 50"), kCompacted.message);
    EXPECT_EQ(read("key: 'a' revision: 51"), "a=v ");

    const std::string kv = "key: 'a' value: 'w' create_revision: 7 mod_revision: 90 version: 4";
    EXPECT_EQ(run("import_keys { kvs { lease: 3 " + kv + " } }"), kLeaseNotFound);
    apply("import_keys { kvs { " + kv + " } }");
    EXPECT_EQ(store->compact_revision(), 91);
    EXPECT_EQ(read("key: 'a' revision: 91"), "a=w ");
    EXPECT_EQ(store->find("a")->version, 4);
    apply("set_quota_bytes: 1");
    EXPECT_EQ(run("import_keys { kvs { " + kv + " } }"), kNoSpace);
}

TEST_F(EtcdStore, LoadsHistoryWithoutPredecessorsButNoInconsistentImage) {
    StoreImage image;
    image.metadata.set_revision(9);
    image.metadata.set_compact_revision(5);
    image.records = {std::make_shared<Record>(Record{"a", "v", 2, 8, 3}),
                     std::make_shared<Record>(Record{"b", "", 0, 9})};
    store = std::make_unique<Store>(image);
    EXPECT_FALSE(store->find_event(5)->previous);
    EXPECT_EQ(store->key_count(), 1u);

    std::swap(image.records[0], image.records[1]);
    EXPECT_THROW(Store{image}, Failure);
    image.records = {std::make_shared<Record>(Record{"a", "v", 2, 8, 3, 7})};
    EXPECT_THROW(Store{image}, Failure);
}

// Keeps a complete copy of the keys for each revision.
struct StoreModel {
    using Keys = std::map<std::string, Record>;

    std::map<int64_t, Keys> states{{1, {}}};
    std::set<int64_t> leases;
    int64_t compacted = 0;

    int64_t revision() const { return states.rbegin()->first; }

    // Returns whether the command succeeds. Transactions may have only puts and deletes.
    bool apply(const pb::Command& command) {
        Keys keys = states.rbegin()->second;
        int64_t next = revision() + 1;
        bool has_changed = false;
        for (const pb::RequestOp& operation : command.txn().success()) {
            if (operation.has_request_put()) {
                const pb::PutRequest& put = operation.request_put();
                if (put.lease() != 0 && !leases.contains(put.lease())) return false;
                Record& record = keys[put.key()];
                record = {
                    put.key(), put.value(),        record.version ? record.create_revision : next,
                    next,      record.version + 1, put.lease()};
                has_changed = true;
                continue;
            }
            const pb::DeleteRangeRequest& range = operation.request_delete_range();
            has_changed |= 0 < std::erase_if(keys, [&](const auto& entry) {
                               return is_in_range(range.key(), range.range_end(), entry.first);
                           });
        }
        if (command.has_grant()) return leases.insert(command.grant().id()).second;
        if (command.has_revoke()) {
            if (leases.erase(command.revoke().id()) == 0) return false;
            has_changed = 0 < std::erase_if(keys, [&](const auto& entry) {
                              return entry.second.lease == command.revoke().id();
                          });
        }
        if (command.has_compact()) {
            const int64_t target = command.compact().revision();
            if (target <= compacted || target > revision()) return false;
            compacted = target;
        }
        for (const pb::KeyValue& kv : command.import_keys().kvs()) {
            keys[kv.key()] = {kv.key(), "", kv.create_revision(), kv.mod_revision(), kv.version()};
            compacted = next = std::max(next, kv.mod_revision() + 1);
            has_changed = true;
        }
        if (has_changed) states[next] = std::move(keys);
        return true;
    }
};

// Stores changes as a disk would.
struct SavedStore {
    pb::StoreMetadata metadata;
    std::map<std::pair<int64_t, uint32_t>, RecordPtr> records;
    std::map<int64_t, pb::Lease> leases;

    void save(const StoreChanges& changes) {
        metadata = changes.metadata;
        for (const RecordPtr& one : changes.added_records) {
            EXPECT_TRUE(records.insert({{one->mod_revision, one->sub_revision}, one}).second);
        }
        for (const RecordPtr& one : changes.removed_records) {
            EXPECT_EQ(records.erase({one->mod_revision, one->sub_revision}), 1u);
        }
        for (const int64_t id : changes.removed_leases) leases.erase(id);
        for (const pb::Lease& lease : changes.changed_leases) leases[lease.id()] = lease;
    }

    StoreImage load() const {
        StoreImage image{metadata, {}, {}};
        for (const auto& [position, record] : records) image.records.push_back(record);
        for (const auto& [id, lease] : leases) image.leases.push_back(lease);
        return image;
    }
};

std::string describe(const Record* record) {
    if (!record) return "none";
    pb::KeyValue kv;
    record->copy_to(kv);
    return kv.SerializeAsString();
}

class EtcdStoreModel : public testing::TestWithParam<unsigned> {
  protected:
    int64_t pick(int64_t count) { return static_cast<int64_t>(random() % uint64_t(count)); }
    std::string pick_key() { return std::string(1, static_cast<char>('a' + pick(16))); }
    std::string pick_end() { return pick(2) ? "" : pick(2) ? pick_key() : kToTheEnd; }

    pb::Command pick_command() {
        pb::Command command;
        const int64_t kind = pick(100);
        if (kind < 5) {
            command.mutable_grant()->set_id(1 + pick(3));
        } else if (kind < 8) {
            command.mutable_revoke()->set_id(1 + pick(3));
        } else if (kind < 14) {
            command.mutable_compact()->set_revision(model.revision() + 1 - pick(20));
        } else if (kind < 15) {
            for (int i = 0; i < 4; ++i) {
                pb::KeyValue& kv = *command.mutable_import_keys()->add_kvs();
                kv.set_key(pick_key());
                kv.set_create_revision(1);
                kv.set_mod_revision(std::max<int64_t>(1, model.revision() + 2 - pick(8)));
                kv.set_version(3);
            }
        } else {
            for (int64_t i = pick(4); i >= 0; --i)
                pick_operation(*command.mutable_txn()->add_success());
        }
        return command;
    }

    void pick_operation(pb::RequestOp& operation) {
        if (pick(6) == 0) {
            operation.mutable_request_delete_range()->set_key(pick_key());
            operation.mutable_request_delete_range()->set_range_end(pick_end());
            return;
        }
        operation.mutable_request_put()->set_key(pick_key());
        operation.mutable_request_put()->set_value(std::to_string(pick(1000)));
        operation.mutable_request_put()->set_lease(pick(5) ? 0 : pick(4));
    }

    void check_range() {
        const int64_t oldest = std::max<int64_t>(model.compacted, 1);
        pb::RangeRequest request;
        request.set_key(pick_key());
        request.set_range_end(pick_end());
        request.set_limit(pick(4));
        request.set_revision(pick(4) ? oldest + pick(model.revision() - oldest + 1) : 0);
        if (pick(2)) request.set_sort_order(pb::RangeRequest::DESCEND);

        std::vector<std::string> expected, actual;
        const int64_t revision = request.revision() ? request.revision() : model.revision();
        for (const auto& [key, record] : model.states.at(revision)) {
            if (!is_in_range(request.key(), request.range_end(), key)) continue;
            expected.push_back(describe(&record));
        }
        RangeResult result;
        ASSERT_TRUE(store->read_range(request, result).is_ok());
        EXPECT_EQ(result.count, std::ssize(expected));
        EXPECT_EQ(result.has_more, request.limit() > 0 && request.limit() < result.count);
        if (request.sort_order() != 0) std::reverse(expected.begin(), expected.end());
        if (result.has_more) expected.resize(static_cast<size_t>(request.limit()));
        for (const RecordPtr& record : result.records) actual.push_back(describe(record.get()));
        EXPECT_EQ(actual, expected);
    }

    // The events must lead from the compacted state to the current one.
    void check_events() {
        const int64_t oldest = std::max<int64_t>(model.compacted, 1);
        StoreModel::Keys keys = model.states.at(oldest);
        for (auto event = store->find_event(oldest + 1); event != store->events().end(); ++event) {
            const auto old = keys.find(event->record->key);
            EXPECT_EQ(describe(event->previous.get()),
                      describe(old == keys.end() ? nullptr : &old->second));
            keys[event->record->key] = *event->record;
            if (event->record->is_deletion()) keys.erase(event->record->key);
        }
        EXPECT_EQ(keys.size(), store->key_count());
        for (const auto& [key, record] : keys) {
            EXPECT_EQ(describe(store->find(key).get()), describe(&record));
        }
    }

    void expect_same_as_reference(const Store& other) {
        EXPECT_EQ(other.digest(), reference.digest());
        EXPECT_EQ(other.size_bytes(), reference.size_bytes());
        EXPECT_EQ(other.events().end() - other.find_event(model.compacted),
                  reference.events().end() - reference.find_event(model.compacted));
        const int64_t revision = std::max(model.compacted, model.revision() - pick(5));
        EXPECT_EQ(hash_history(other.make_image(), revision),
                  hash_history(reference.make_image(), revision));
        for (const auto& [id, state] : reference.leases()) {
            EXPECT_EQ(other.leases().at(id).keys, state.keys);
        }
    }

    std::mt19937 random{GetParam()};
    StoreModel model;
    SavedStore saved;
    std::unique_ptr<Store> store = std::make_unique<Store>();
    // This store never builds results, rolls back on request, collects garbage or reloads.
    Store reference;
};

TEST_P(EtcdStoreModel, AgreesWithTheModel) {
    for (uint64_t index = 1; index <= 1000 && !HasFailure(); ++index) {
        const pb::Command command = pick_command();
        if (!validate_command(command).is_ok()) continue;
        pb::CommandResult result;
        if (command.has_txn() && pick(5) == 0) {
            // A final read at a future revision makes the store roll the transaction back.
            pb::Command failing = command;
            const auto read = parse<pb::RequestOp>("request_range { key: 'a' revision: 1000000 }");
            *failing.mutable_txn()->add_success() = read;
            *failing.mutable_txn()->add_failure() = read;
            ASSERT_FALSE(store->apply(failing, {index, 0}, &result).is_ok());
        } else {
            const Status status = store->apply(command, {index, 0}, &result);
            ASSERT_EQ(status.is_ok(), model.apply(command)) << command.DebugString();
            ASSERT_EQ(reference.apply(command, {index, 0}, nullptr), status);
        }
        ASSERT_EQ(store->revision(), model.revision());
        ASSERT_EQ(store->compact_revision(), model.compacted);
        if (pick(3) == 0) store->collect_garbage(static_cast<size_t>(pick(30)));
        for (int i = 0; i < 3; ++i) check_range();
        if (pick(20) != 0) continue;
        check_events();
        saved.save(store->take_changes());
        expect_same_as_reference(*store);
        expect_same_as_reference(Store(store->make_image()));
        expect_same_as_reference(Store(saved.load()));
        if (pick(3) == 0) store = std::make_unique<Store>(saved.load());
    }

    // Without history, only the live keys remain.
    ASSERT_TRUE(store->apply(parse<pb::Command>("bump_revision {}"), {}, nullptr).is_ok());
    EXPECT_FALSE(store->collect_garbage(SIZE_MAX));
    saved.save(store->take_changes());
    EXPECT_EQ(saved.records.size(), store->key_count());
    EXPECT_TRUE(store->events().empty());
}

INSTANTIATE_TEST_SUITE_P(Seeds, EtcdStoreModel, testing::Range(0u, 8u));

}  // namespace
}  // namespace assent::etcd
