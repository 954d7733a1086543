// Tests the store of assent-etcd with examples, and with random commands against a simple model.

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <random>

#include "common/base/failure.h"
#include "etcd/store/revisions.h"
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
        WorkMeter work;
        const Status status = store->peek().read_range(parse<pb::RangeRequest>(text), work, range);
        std::string found = status.message;
        for (const RecordPtr& record : range.records)
            found += record->key + "=" + *store->values().read(*record) + " ";
        return found;
    }
    bool holds(const std::string& compare) {
        pb::TxnResponse response;
        const auto request = parse<pb::TxnRequest>("compare { " + compare + " }");
        WorkMeter work;
        EXPECT_TRUE(store->peek().read_txn(request, work, response).is_ok());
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
    EXPECT_FALSE(validate_imported_key(parse<pb::KeyValue>("key: 'a'")).is_ok());
    EXPECT_NE(validate("bump_revision { minimum: 9223372036854775807 }"), "");
    EXPECT_NE(validate(""), "");
}

TEST(EtcdValidation, LimitsOperationsAndDepth) {
    pb::Command full;
    pb::TxnRequest& txn = *full.mutable_txn();
    for (int i = 0; i < 127; ++i) txn.add_compare()->set_key("a");
    pb::TxnRequest& nested = *txn.add_success()->mutable_request_txn();
    nested.add_compare()->set_key("a");
    EXPECT_TRUE(validate_command(full).is_ok());
    nested.add_compare()->set_key("a");
    EXPECT_EQ(validate_command(full).message, "etcdserver: too many operations in txn request");
    EXPECT_TRUE(validate_command(full, {.max_txn_operations = 129}).is_ok());
    EXPECT_TRUE(validate_contents(full).is_ok()) << "another node may have a higher limit";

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
    command.mutable_put()->set_value(std::string(RequestLimits().max_bytes, 'x'));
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
    EXPECT_EQ(read("key: 'a'"), "a=2 ");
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

TEST_F(EtcdStore, LeaseOfAnEarlierClusterCanOnlyExpire) {
    store->set_cluster(1, 1);
    apply("grant { ID: 7 TTL: 10 }");
    store->set_cluster(1, 2);
    apply("keep_alive { ID: 7 }");
    EXPECT_EQ(result.lease().ttl(), 10);
    store->set_cluster(2, 2);
    apply("keep_alive { ID: 7 }");
    EXPECT_EQ(result.lease().ttl(), 0);
    apply("expire { id: 7 }");
    EXPECT_TRUE(store->leases().empty());
}

TEST_F(EtcdStore, RenewalVoidsAnEarlierExpiry) {
    EXPECT_EQ(run("grant { TTL: 5 }").message, "etcdserver: lease already exists");
    apply("grant { ID: 7 TTL: -1 }");
    EXPECT_EQ(result.lease().ttl(), 2);
    EXPECT_EQ(run("grant { ID: 7 }").message, "etcdserver: lease already exists");
    apply("keep_alive { ID: 7 }");

    const uint64_t renewed = index;
    apply("put { key: 'a' lease: 7 }");
    EXPECT_EQ(run("expire { id: 7 renewal_index: 2 }").code, Code::failed_precondition);
    apply("expire { id: 7 renewal_index: " + std::to_string(renewed) + " }");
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
        {make_range_txn("count_only: true revision: 2"), 20 + 20},
        {make_range_txn(""), 20 + 20 * 13},
        {make_range_txn("limit: 1 sort_order: ASCEND sort_target: MOD"), 20 + 20 * 5 + 13},
        {make_range_txn("limit: 1 sort_order: ASCEND sort_target: VALUE"),
         20 + 20 * 168 + 220 * 5 + 13},
        {"txn { compare { key: 'k' range_end: 'l' target: VALUE value: '" + value + "' } }",
         20 * 168},
        {"txn { success { request_put { key: 'a' } } success { request_txn {"
         " success { request_put { key: 'k10' ignore_value: true } } } } }",
         16 + 16 + 168},
        {"delete_range { key: 'k' range_end: 'l' }", 20 * 16}};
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
    const std::string large(RequestLimits().max_bytes - 100, 'v');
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
    for (const char* command :
         {"put { key: 'a' }", "txn { failure { request_put { key: 'a' } } }", "grant { ID: 8 }"}) {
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

TEST_F(EtcdStore, BumpsCompactAllEarlierRevisions) {
    put("a");
    apply("bump_revision { minimum: 50 }");
    apply("bump_revision { minimum: 10 }");
    EXPECT_EQ(store->revision(), 50);
    EXPECT_EQ(read("key: 'a' revision: 49"), kCompacted.message);
    EXPECT_EQ(read("key: 'a' revision: 50"), "a=v ");
}

TEST_F(EtcdStore, LoadsHistoryWithoutPredecessorsButNoInconsistentImage) {
    StoreImage image;
    image.metadata.set_revision(9);
    image.metadata.set_compact_revision(5);
    image.next_id = 1;
    image.records = {std::make_shared<Record>(Record{"a", 2, 8, 3}),
                     std::make_shared<Record>(Record{"b", 0, 9})};
    store = std::make_unique<Store>(image);
    EXPECT_FALSE(store->find_event(5)->previous);
    EXPECT_EQ(store->key_count(), 1u);

    std::swap(image.records[0], image.records[1]);
    EXPECT_THROW(Store{image}, Failure);
    image.records = {std::make_shared<Record>(Record{"a", 2, 8, 3, 7})};
    EXPECT_THROW(Store{image}, Failure);
}

TEST_F(EtcdStore, ObsoleteRecordStaysOnTheDiskWhileAViewNeedsIt) {
    put("a", "old");
    std::optional<StoreView> view = store->make_view();
    put("a", "new");
    apply("compact { revision: 3 }");
    store->collect_garbage(100);
    store->take_changes();
    EXPECT_FALSE(store->has_removable_records());
    EXPECT_EQ(*view->values->read(*view->keys.find("a")), "old");
    view.reset();
    EXPECT_EQ(store->take_changes().removed_records.size(), 1u);
}

TEST_F(EtcdStore, ResultLeavesValuesOnTheDiskToTheCaller) {
    put("a", "old");
    reload();
    MissingValues missing;
    const auto command = parse<pb::Command>("put { key: 'a' value: 'new' prev_kv: true }");
    ASSERT_TRUE(store->apply(command, {.missing = &missing}, &result).is_ok());
    EXPECT_EQ(result.put().prev_kv().value(), "");
    missing.read();
    EXPECT_EQ(result.put().prev_kv().value(), "old");
}

TEST_F(EtcdStore, FragmentsRunOnlyAsACompleteCommand) {
    const std::string encoded =
        parse<pb::Command>("put { key: 'a' value: 'v' }").SerializeAsString();
    const auto send = [&](size_t offset, size_t size) {
        pb::Command command;
        command.mutable_fragment()->set_id(7);
        command.mutable_fragment()->set_offset(offset);
        command.mutable_fragment()->set_data(encoded.substr(offset, size));
        command.mutable_fragment()->set_is_last(offset + size >= encoded.size());
        return store->apply(command, {}, &result).code;
    };
    EXPECT_EQ(send(0, 2), Code::ok);
    EXPECT_EQ(send(3, 99), Code::unavailable);
    EXPECT_EQ(send(0, 2), Code::ok);
    store->set_time(600'000'000);
    EXPECT_EQ(send(2, 99), Code::unavailable) << "the first fragment has expired";
    EXPECT_EQ(send(0, 2), Code::ok);
    reload();
    EXPECT_EQ(send(2, 99), Code::ok);
    EXPECT_EQ(read("key: 'a'"), "a=v ");
    EXPECT_TRUE(store->metadata().fragments().empty());
}

TEST(EtcdRevisions, FirstRevisionHasFourteenDigitsAtMostAndExceedsEarlierOnes) {
    constexpr uint64_t kYearUs = 31'557'600'000'000, kNowUs = kRevisionEpochUs + 3 * kYearUs;
    EXPECT_LT(choose_first_revision(1, 0, kRevisionEpochUs + 56 * kYearUs), 100'000'000'000'000);
    EXPECT_FALSE(is_plausible_time(1'000'000) || is_plausible_time(kNowUs + 60 * kYearUs));
    // The same backup is restored twice, with a million writes in the minute between.
    for (const int64_t saved : {int64_t{5}, int64_t{1'800'000'000'000'000}}) {
        const int64_t first = choose_first_revision(saved, kNowUs, kNowUs + 1);
        EXPECT_GT(first, saved + 1);
        EXPECT_GT(choose_first_revision(saved, kNowUs, kNowUs + 60'000'000), first + 1'000'000);
    }
}

// The user "u" may read the keys from "a" to "e", and write those from "c" to "e".
class EtcdAuth : public EtcdStore {
  protected:
    void SetUp() override {
        for (const char* change :
             {"add_user { name: 'root' }", "grant_role { user: 'root' role: 'root' }",
              "add_user { name: 'u' }", "add_role { name: 'r' }", "add_role { name: 'w' }",
              "grant_permission { name: 'r' perm { key: 'a' range_end: 'c' } }",
              "grant_permission { name: 'w' perm { permType: READWRITE key: 'c' range_end: 'e' } }",
              "grant_role { user: 'u' role: 'r' }", "grant_role { user: 'u' role: 'w' }",
              "set_enabled: true"})
            apply(std::string("auth { ") + change + " }");
    }
    Status run_as(const std::string& user, const std::string& text) {
        return run(text + " caller { user: '" + user + "' }");
    }
};

TEST_F(EtcdAuth, RolesTogetherMustCoverTheRange) {
    const auto list = [this](const std::string& end) {
        return run_as("u",
                      "txn { failure { request_range { key: 'a' range_end: '" + end + "' } } }");
    };
    EXPECT_EQ(list("e"), Status{});
    EXPECT_EQ(list("e\\0"), kPermissionDenied);
    EXPECT_EQ(list("\\0"), kPermissionDenied);
    EXPECT_EQ(run_as("u", "put { key: 'b' }"), kPermissionDenied);
    EXPECT_EQ(run_as("u", "put { key: 'c' }"), Status{});
    EXPECT_EQ(run_as("", "put { key: 'c' }"), kUserEmpty);
    EXPECT_EQ(run_as("other", "put { key: 'c' }"), kPermissionDenied);
    for (const char* command :
         {"compact { revision: 1 }", "auth { set_enabled: false }", "bump_revision { minimum: 9 }"})
        EXPECT_EQ(run_as("u", command), kPermissionDenied) << command;
}

TEST_F(EtcdAuth, RevokingALeaseNeedsWritePermissionForAllItsKeys) {
    EXPECT_EQ(run_as("u", "grant { ID: 7 }"), Status{});
    EXPECT_EQ(run_as("u", "put { key: 'c' lease: 7 }"), Status{});
    EXPECT_EQ(run_as("root", "put { key: 'b' lease: 7 }"), Status{});
    for (const char* command :
         {"revoke { ID: 7 }", "keep_alive { ID: 7 }", "put { key: 'd' lease: 7 }"})
        EXPECT_EQ(run_as("u", command), kPermissionDenied) << command;
    EXPECT_EQ(run_as("root", "delete_range { key: 'b' }"), Status{});
    EXPECT_EQ(run_as("u", "revoke { ID: 7 }"), Status{});
}

TEST_F(EtcdAuth, WorkOfALeaseCheckDoesNotGrowWithItsKeys) {
    EXPECT_EQ(run_as("root",
                     "auth { grant_permission { name: 'r' perm { permType: WRITE key: 'x' } } }"),
              Status{});
    EXPECT_EQ(run_as("u", "grant { ID: 7 }"), Status{});
    EXPECT_EQ(run_as("u", "put { key: 'x' lease: 7 }"), Status{});
    std::string puts;
    for (int i = 0; i < 5000; ++i)
        puts += "success { request_put { key: 'c" + std::to_string(i) + "' lease: 7 } }";
    for (int round = 0; round < 2; ++round) EXPECT_EQ(run_as("u", "txn {" + puts + "}"), Status{});
}

TEST_F(EtcdAuth, RepeatedCommandChangesNothing) {
    EXPECT_EQ(run_as("root", "auth { add_role { name: 'again' } }"), Status{});
    for (const std::string change :
         {"set_enabled: true", "change_password { name: 'u' password_hash: 'h' }",
          "grant_role { user: 'u' role: 'again' }",
          "grant_permission { name: 'again' perm { key: 'k' } }"}) {
        EXPECT_EQ(run_as("root", "auth { " + change + " }"), Status{});
        const uint64_t digest = store->digest();
        EXPECT_EQ(run_as("root", "auth { " + change + " }"), Status{});
        EXPECT_EQ(store->digest(), digest) << change;
    }
}

TEST_F(EtcdAuth, GrantReplacesAllImportedPermissionsForItsRange) {
    StoreImage image = store->make_image();
    pb::AuthRole& role = *image.auth.add_roles();
    role.set_name("zone");
    for (const auto type : {pb::Permission::READ, pb::Permission::READWRITE}) {
        role.add_permissions()->set_key("k");
        role.mutable_permissions()->rbegin()->set_permtype(type);
    }
    pb::Command command;
    command.mutable_caller()->set_user("root");
    command.mutable_auth()->mutable_grant_permission()->set_name("zone");
    command.mutable_auth()->mutable_grant_permission()->mutable_perm()->set_key("k");
    Store imported(std::move(image));
    EXPECT_EQ(imported.apply(command, {}, nullptr), Status{});
    EXPECT_EQ(imported.make_image().auth.roles().rbegin()->permissions_size(), 1);
}

TEST_F(EtcdAuth, TokenForAnEarlierPasswordIsRefusedAlsoAfterARestart) {
    const std::string put = "put { key: 'c' } caller { user: 'u' password_revision: 3 }";
    EXPECT_EQ(run(put), Status{});
    const uint64_t digest = store->digest();
    EXPECT_EQ(run_as("root", "auth { change_password { name: 'u' password_hash: 'new' } }"),
              Status{});
    EXPECT_NE(store->digest(), digest);
    reload();
    EXPECT_EQ(run(put), kInvalidToken);
}

// Few keys with many versions, and many keys with few, give trees of several levels.
TEST(EtcdKeyIndex, AgreesWithAMapAndLeavesFrozenViewsUnchanged) {
    using Keys = std::map<std::string, int64_t>;
    std::mt19937 random(1);
    const auto pick_key = [&] { return std::to_string(random() % (random() % 2 ? 8 : 3000)); };
    const auto expect_keys = [&](const KeyView& view, int64_t revision, const Keys& keys) {
        const std::string first = pick_key(), end = std::max(first, pick_key());
        const Keys expected(keys.lower_bound(first), keys.lower_bound(end));
        Keys actual;
        view.visit({first, end}, revision, KeyView::Direction(random() % 2),
                   [&](const RecordPtr& one) {
                       return actual.emplace(one->key, one->mod_revision).second;
                   });
        EXPECT_TRUE(actual == expected) << revision;
        EXPECT_EQ(view.count_keys({first, end}, revision), expected.size());
    };
    KeyIndex index;
    Keys keys, earlier;
    int64_t earlier_revision = 0;
    KeyView frozen = index.freeze();
    for (int64_t revision = 1; revision <= 40'000; ++revision) {
        const std::string key = pick_key();
        const bool is_deletion = random() % 40'000 < uint64_t(revision);
        index.append(std::make_shared<Record>(Record{key, 1, revision, is_deletion ? 0 : 1}));
        if (random() % 10 == 0) {
            index.remove_newest(key);
        } else if (is_deletion) {
            keys.erase(key);
        } else {
            keys[key] = revision;
        }
        for (const std::string other = pick_key();
             index.remove_obsolete(other, earlier_revision);) {
        }
        if (revision % 500 != 0) continue;
        expect_keys(index, KeyView::kNewest, keys);
        expect_keys(index, earlier_revision, earlier);
        expect_keys(frozen, KeyView::kNewest, earlier);
        if (revision % 4000 != 0) continue;
        earlier = keys;
        earlier_revision = revision;
        frozen = index.freeze();
    }
    for (int key = 0; key < 3000; ++key) {
        while (index.remove_oldest(std::to_string(key))) continue;
    }
    EXPECT_EQ(index.count_versions({"0", kToTheEnd}), 0u);
    EXPECT_EQ(index.live_digest(), 0u);
    expect_keys(frozen, KeyView::kNewest, earlier);
}

// Keeps a complete copy of the keys for each revision.
struct StoreModel {
    struct Item : Record {
        std::string value;
    };
    using Keys = std::map<std::string, Item>;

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
                Item& record = keys[put.key()];
                record = {{put.key(), record.version ? record.create_revision : next, next,
                           record.version + 1, put.lease()},
                          put.value()};
                has_changed = true;
                continue;
            }
            const pb::DeleteRangeRequest& range = operation.request_delete_range();
            has_changed |=
                0 < std::erase_if(keys, [&](const auto& entry) {
                    return KeyRange{range.key(), range.range_end()}.contains(entry.first);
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
        if (const int64_t minimum = command.bump_revision().minimum(); minimum > revision()) {
            compacted = next = std::max(revision() + 2, minimum);
            has_changed = true;
        }
        if (has_changed) states[next] = std::move(keys);
        return true;
    }
};

// Stores changes as a disk would.
struct SavedStore {
    pb::StoreMetadata metadata;
    std::map<uint64_t, StoreModel::Item> records;
    std::map<int64_t, pb::Lease> leases;
    uint64_t next_id = 0;

    void save(const StoreChanges& changes) {
        metadata = changes.metadata;
        for (const RecordPtr& one : changes.added_records) {
            EXPECT_TRUE(records.insert({one->id, {*one, *changes.values->find(*one)}}).second);
        }
        for (const RecordPtr& one : changes.removed_records) EXPECT_EQ(records.erase(one->id), 1u);
        for (const int64_t id : changes.removed_leases) leases.erase(id);
        for (const pb::Lease& lease : changes.changed_leases) leases[lease.id()] = lease;
        changes.values->mark_saved(next_id = changes.next_id, 0);
    }

    StoreImage load() const {
        StoreImage image;
        image.metadata = metadata;
        image.next_id = next_id;
        image.read_value = [this](const Record& record) { return records.at(record.id).value; };
        for (const auto& [id, record] : records)
            image.records.push_back(std::make_shared<Record>(record));
        for (const auto& [id, lease] : leases) image.leases.push_back(lease);
        return image;
    }
};

std::string describe(const StoreModel::Item* item) {
    if (!item) return "none";
    pb::KeyValue kv;
    item->copy_to(kv);
    return kv.SerializeAsString() + item->value;
}

class EtcdStoreModel : public testing::TestWithParam<unsigned> {
  protected:
    int64_t pick(int64_t count) { return static_cast<int64_t>(random() % uint64_t(count)); }
    std::string pick_key() { return std::string(1, static_cast<char>('a' + pick(16))); }
    std::string pick_end() { return pick(2) ? "" : pick(2) ? pick_key() : kToTheEnd; }

    StoreModel::Item read(const Record& record) const {
        return {record, *store->values().read(record)};
    }
    std::string describe_stored(const RecordPtr& record) const {
        if (!record) return describe(nullptr);
        const StoreModel::Item item = read(*record);
        return describe(&item);
    }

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
            command.mutable_bump_revision()->set_minimum(model.revision() + 4 - pick(6));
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
            if (!KeyRange{request.key(), request.range_end()}.contains(key)) continue;
            expected.push_back(describe(&record));
        }
        RangeResult result;
        WorkMeter work;
        ASSERT_TRUE(store->peek().read_range(request, work, result).is_ok());
        EXPECT_EQ(result.count, std::ssize(expected));
        EXPECT_EQ(result.has_more, request.limit() > 0 && request.limit() < result.count);
        if (request.sort_order() != 0) std::reverse(expected.begin(), expected.end());
        if (result.has_more) expected.resize(static_cast<size_t>(request.limit()));
        for (const RecordPtr& record : result.records) actual.push_back(describe_stored(record));
        EXPECT_EQ(actual, expected);
    }

    // The events must lead from the compacted state to the current one.
    void check_events() {
        const int64_t oldest = std::max<int64_t>(model.compacted, 1);
        StoreModel::Keys keys = model.states.at(oldest);
        for (auto event = store->find_event(oldest + 1); event != store->events().end(); ++event) {
            const auto old = keys.find(event->record->key);
            EXPECT_EQ(describe_stored(event->previous),
                      describe(old == keys.end() ? nullptr : &old->second));
            keys[event->record->key] = read(*event->record);
            if (event->record->is_deletion()) keys.erase(event->record->key);
        }
        EXPECT_EQ(keys.size(), store->key_count());
        for (const auto& [key, record] : keys) {
            EXPECT_EQ(describe_stored(store->find(key)), describe(&record));
        }
    }

    void expect_same_as_reference(const Store& other) {
        EXPECT_EQ(other.digest(), reference.digest());
        EXPECT_EQ(other.size_bytes(), reference.size_bytes());
        EXPECT_EQ(other.events().end() - other.find_event(model.compacted),
                  reference.events().end() - reference.find_event(model.compacted));
        const int64_t revision = std::max(model.compacted, model.revision() - pick(5));
        EXPECT_EQ(other.peek().hash_history(revision), reference.peek().hash_history(revision));
        for (const auto& [id, state] : reference.leases()) {
            EXPECT_EQ(other.leases().at(id).keys, state.keys);
        }
    }

    std::mt19937 random{GetParam()};
    StoreModel model;
    SavedStore saved;
    std::unique_ptr<Store> store;
    // This store never builds results, rolls back on request, collects garbage or reloads.
    Store reference;
};

TEST_P(EtcdStoreModel, AgreesWithTheModel) {
    saved.metadata = reference.metadata();
    store = std::make_unique<Store>(saved.load());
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
    ASSERT_TRUE(
        store->apply(parse<pb::Command>("bump_revision { minimum: 99999 }"), {}, nullptr).is_ok());
    EXPECT_FALSE(store->collect_garbage(SIZE_MAX));
    saved.save(store->take_changes());
    saved.save(store->take_changes());
    EXPECT_EQ(saved.records.size(), store->key_count());
    EXPECT_TRUE(store->events().empty());
}

INSTANTIATE_TEST_SUITE_P(Seeds, EtcdStoreModel, testing::Range(0u, 8u));

}  // namespace
}  // namespace assent::etcd
