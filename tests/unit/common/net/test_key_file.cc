// Tests key files in the format of psktool, and the table of keys that a server accepts.
#include <gtest/gtest.h>

#include "common/net/key_file.h"
#include "tests/support/temporary_directory.h"

namespace assent::net {
namespace {

const std::string kKey(64, 'a'), kOtherKey(64, '0');

TEST(KeyFile, SkipsCommentsAndBlanks) {
    const test::TemporaryDirectory directory;
    const auto keys = read_keys(
        directory.write("keys", "# ours\nweb:" + kKey + "\n\n  b/2:" + kOtherKey + "  \n", 0640));
    ASSERT_TRUE(keys) << keys.error();
    EXPECT_TRUE(*keys == (std::vector<TlsKey>{{"web", std::string(32, '\xaa')},
                                              {"b/2", std::string(32, '\0')}}));
}

TEST(KeyFile, ErrorsNameTheProblemAndOmitTheKey) {
    const test::TemporaryDirectory directory;
    const auto expect_rejected = [](const std::string& path, const char* expected) {
        const auto keys = read_keys(path);
        ASSERT_FALSE(keys) << expected;
        EXPECT_NE(keys.error().find(expected), std::string::npos) << keys.error();
        EXPECT_EQ(keys.error().find(kKey), std::string::npos);
    };
    const std::pair<std::string, const char*> cases[] = {
        {"web:" + kKey + "\nbatch", "line 2 is not in the format IDENTITY:KEY"},
        {"web:" + kKey + "x", "line 1 has an invalid key"},
        {"web:abcd", "line 1 has an invalid key"},
        {"web:" + kKey + "\nweb:" + kKey, "line 2 repeats the identity web"},
        {"# web has left\n", "contains no keys"}};
    for (const auto& [text, expected] : cases)
        expect_rejected(directory.write("keys", text, 0640), expected);
    expect_rejected(directory.write("keys", "web:" + kKey, 0644), "is world-readable");
    expect_rejected(directory.path() + "/missing", "No such file");
    expect_rejected(directory.path(), "not a regular file");
}

TEST(KeyTable, GenerationChangesOnlyWithTheSecret) {
    KeyTable table;
    table.replace({{"web", "1"}, {"batch", "2"}, {"old", "3"}});
    const uint64_t web = table.generation_of("web"), batch = table.generation_of("batch");
    EXPECT_FALSE(table.would_revoke({{"web", "1"}, {"batch", "2"}, {"old", "3"}, {"new", "4"}}));
    EXPECT_TRUE(table.would_revoke({{"web", "1"}, {"batch", "2"}}));
    EXPECT_TRUE(table.would_revoke({{"web", "1"}, {"batch", "2"}, {"old", "4"}}));
    table.replace({{"web", "1"}, {"batch", "4"}});
    EXPECT_EQ(table.generation_of("web"), web);
    EXPECT_NE(table.generation_of("batch"), batch);
    EXPECT_EQ(table.generation_of("old"), 0u);
    EXPECT_EQ(table.secret_of("old"), nullptr);
    EXPECT_EQ(*table.secret_of("batch"), "4");
}

}  // namespace
}  // namespace assent::net
