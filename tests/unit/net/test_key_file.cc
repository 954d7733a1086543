// Tests parsing and reloading of key files in the format of psktool.
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>

#include "net/key_file.h"

namespace assent::net {
namespace {

const std::string kKey(64, 'a'), kOtherKey(64, '0');

class KeyFileTest : public ::testing::Test {
  protected:
    KeyFileTest() {
        char name[] = "/tmp/assent-keys-XXXXXX";
        ::close(::mkstemp(name));
        path_ = name;
    }
    ~KeyFileTest() override { ::unlink(path_.c_str()); }
    // Replaces the file atomically, as an editor does.
    void write(const std::string& text, mode_t mode = 0640) {
        std::ofstream(path_ + ".new") << text;
        ::chmod((path_ + ".new").c_str(), mode);
        ::rename((path_ + ".new").c_str(), path_.c_str());
    }
    static void refresh_twice(KeyFile& file) {
        file.refresh();
        file.refresh();
    }
    std::string path_;
};

TEST_F(KeyFileTest, ReloadsAfterChange) {
    write("# ours\nweb:" + kKey + "\n\n  batch:" + kOtherKey + "  \n");
    KeyFile file(path_);
    file.refresh();
    EXPECT_EQ(file.last_error(), "");
    ASSERT_NE(file.secret_of("web"), nullptr);
    EXPECT_EQ(*file.secret_of("web"), std::string(32, '\xaa'));
    EXPECT_NE(file.secret_of("batch"), nullptr);
    EXPECT_EQ(file.secret_of("we"), nullptr);
    const uint64_t generation = file.generation_of("web");
    write("web:" + kOtherKey);
    file.refresh();
    EXPECT_NE(file.secret_of("batch"), nullptr) << "the file may still be incomplete";
    file.refresh();
    EXPECT_NE(file.generation_of("web"), generation);
    EXPECT_EQ(*file.secret_of("web"), std::string(32, '\0'));
    EXPECT_EQ(file.secret_of("batch"), nullptr);
}

TEST_F(KeyFileTest, KeepsKeysWhenFileIsInvalid) {
    write("web:" + kKey);
    KeyFile file(path_);
    file.refresh();
    const auto expect_rejected = [&](const std::string& text, const std::string& expected_error,
                                     mode_t mode = 0640) {
        write(text, mode);
        refresh_twice(file);
        EXPECT_NE(file.last_error().find(expected_error), std::string::npos) << file.last_error();
        EXPECT_EQ(file.last_error().find(kOtherKey), std::string::npos)
            << "the error message reveals the key";
        EXPECT_NE(file.secret_of("web"), nullptr);
    };
    expect_rejected("web:" + kOtherKey + "\nbatch", "line 2 is not in the format IDENTITY:KEY");
    expect_rejected("web:" + kOtherKey + "x", "line 1 has an invalid key");
    expect_rejected("web:abcd", "line 1 has an invalid key");
    expect_rejected("web:" + kOtherKey + "\nweb:" + kOtherKey, "line 2 repeats the identity web");
    expect_rejected("web:" + kOtherKey, "is world-readable", 0644);
    write("batch:" + kKey);
    refresh_twice(file);
    EXPECT_EQ(file.last_error(), "");
    EXPECT_EQ(file.secret_of("web"), nullptr);
}

TEST_F(KeyFileTest, RevokesAllKeysWhenFileIsEmptyOrDeleted) {
    const auto check = [&](KeyFile& file, const std::string& expected_error, int polls = 10) {
        for (int i = 1; i < polls; ++i) file.refresh();
        EXPECT_NE(file.secret_of("web"), nullptr) << "the file may still be incomplete";
        file.refresh();
        EXPECT_EQ(file.secret_of("web"), nullptr);
        EXPECT_EQ(file.generation_of("web"), 0u);
        EXPECT_NE(file.last_error().find(expected_error), std::string::npos) << file.last_error();
        write("web:" + kKey);
        file.refresh();
        EXPECT_NE(file.secret_of("web"), nullptr);
        EXPECT_EQ(file.last_error(), "");
    };
    write("web:" + kKey);
    KeyFile file(path_);
    file.refresh();
    write("# web has left\n");
    check(file, "contains no keys, so no remote client can connect", 2);
    write("");
    check(file, "contains no keys");
    ::unlink(path_.c_str());
    check(file, "does not exist");
    ::unlink(path_.c_str());
    KeyFile missing(path_);
    missing.refresh();
    EXPECT_NE(missing.last_error().find("does not exist"), std::string::npos);
}

}  // namespace
}  // namespace assent::net
