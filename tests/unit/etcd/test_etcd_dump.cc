// Tests the snapshot format of etcd, the checks before an import, and the import of users.
#include <fmt/format.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "common/base/failure.h"
#include "etcd/program/store_dump.h"
#include "etcd/store/store.h"

namespace assent::etcd {
namespace {

template <typename Message> Message parse(const std::string& text) {
    Message message;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
    return message;
}

class EtcdDump : public testing::Test {
  protected:
    EtcdDump() { source.revision = 9; }

    void add_key(StoreDump& dump, const std::string& name, size_t bytes = 0, int64_t lease = 0) {
        pb::KeyValue kv;
        Record{name, 2, 3, 1, lease}.copy_to(kv);
        kv.set_value(std::string(bytes, 'v'));
        dump.keys[name] = {encodings.emplace_back(kv.SerializeAsString()), 3, lease, bytes};
    }
    void write_file() {
        file.clear();
        write_etcd_dump(source, [this](uint64_t offset, std::string_view bytes) {
            if (file.size() < offset) file.resize(offset);
            file.replace(offset, bytes.size(), bytes);
        });
    }
    std::string read_with_byte(size_t offset, char byte) const {
        try {
            read_etcd_dump(std::string(file).replace(offset, 1, 1, byte));
            return "";
        } catch (const Failure& failure) {
            return failure.what();
        }
    }
    StoreDump convert() {
        file.clear();
        write_assent_dump(source, kDefaultQuotaBytes,
                          [this](std::string_view part) { file += part; });
        return read_assent_dump(file);
    }

    std::deque<std::string> encodings;
    StoreDump source;
    std::string file;
};

TEST_F(EtcdDump, KeepsLargeValuesAndNegativeLeasesInADeepTree) {
    for (const int64_t id : {-5, 5}) source.leases[id].set_id(id);
    for (int i = 0; i < 1000; ++i) add_key(source, std::to_string(i), size_t(i) * 10, -5);
    write_file();
    const StoreDump copy = read_etcd_dump(file);
    EXPECT_TRUE(copy.keys == source.keys);
    EXPECT_EQ(copy.leases.size(), 2u);
    EXPECT_EQ(copy.revision, 9);
}

TEST_F(EtcdDump, KeepsAKeyWhoseLeaseIsMissing) {
    add_key(source, "a", 1, 7);
    write_file();
    const StoreDump copy = read_etcd_dump(file);
    EXPECT_EQ(copy.orphan_count, 1u);
    EXPECT_EQ(copy.keys.at("a").decode().lease(), 0);
}

TEST_F(EtcdDump, RefusesDamagedPages) {
    constexpr size_t kPage = 4096, kFirstLeaf = 3 * kPage, kBranch = 5 * kPage;
    for (const char* name : {"a", "b", "c", "d"}) add_key(source, name, 1500);
    write_file();
    EXPECT_EQ(read_with_byte(kPage + 60, 1), "a meta page is damaged or has an unknown version");
    EXPECT_EQ(read_with_byte(kFirstLeaf, 9), "a page has the wrong number");
    EXPECT_EQ(read_with_byte(kFirstLeaf + 20, 0), "two entries overlap");
    EXPECT_EQ(read_with_byte(kBranch + 40, 3), "a page is used twice");
    EXPECT_THROW(read_etcd_dump(file.substr(0, file.size() - 1)), Failure);
}

TEST_F(EtcdDump, SmallestKeysAndLeasesFitTheSizeOfTheirDatabase) {
    for (int i = 1; i <= 10'000; ++i) {
        add_key(source, std::to_string(i));
        source.leases[i].set_id(i);
    }
    write_file();
    EXPECT_LE(source.measure_bytes(), file.size());
}

TEST_F(EtcdDump, NewestRecordHasTheRevisionAndIsNoKey) {
    add_key(source, "a");
    write_file();
    std::string_view newest;
    BoltReader(file).visit_bucket("key",
                                  [&](std::string_view key, std::string_view) { newest = key; });
    EXPECT_EQ(newest.at(7), 9);
    EXPECT_EQ(read_etcd_dump(file).keys.size(), 1u);
}

TEST_F(EtcdDump, ConversionRefusesDataThatCannotBeStored) {
    add_key(source, "large", 8 << 20);
    source.auth = parse<pb::AuthState>("users { name: 'root' roles: 'root' }");
    EXPECT_TRUE(convert().keys == source.keys);
    source.auth.mutable_users(0)->set_password_hash("$2a$15$" + std::string(53, 'a'));
    EXPECT_THROW(convert(), Failure);
    source.auth.Clear();
    add_key(source, "too large", 33 << 20);
    EXPECT_THROW(convert(), Failure);
}

TEST(EtcdImportedUsers, MustBeSortedAndIncludeRoot) {
    for (const char* state : {"is_enabled: true", "users { name: 'b' } users { name: 'a' }",
                              "users { name: 'a' roles: 'b' roles: 'a' }",
                              "roles { permissions { key: 'b' } permissions { key: 'a' } }"}) {
        const auto command = parse<pb::Command>(fmt::format("auth {{ replace {{ {} }} }}", state));
        EXPECT_FALSE(Store().apply(command, {}, nullptr).is_ok()) << state;
    }
}

TEST(EtcdImportedUsers, AnEmptyRangeHidesNoPermission) {
    const AuthTable auth(parse<pb::AuthState>(R"(users { name: 'u' roles: 'r' }
        roles { name: 'r' permissions { key: 'b' range_end: 'a' } permissions { key: 'b' } })"));
    EXPECT_TRUE(auth.find_permitted_end(*auth.find_user("u"), "b", Access::read));
}

}  // namespace
}  // namespace assent::etcd
