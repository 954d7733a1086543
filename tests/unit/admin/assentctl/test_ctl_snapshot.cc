// Tests that snapshot files can be written and read back, and that corrupt files are rejected.
#include <gtest/gtest.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>

#include "common/base/process.h"
#include "common/base/snapshot_file.h"
#include "common/tar/tar_file.h"

namespace assent::ctl {
namespace {

class SnapshotFile : public testing::Test {
  protected:
    std::string directory_ = "/tmp/assent-test-XXXXXX";
    std::string path_;

    void SetUp() override {
        ASSERT_NE(::mkdtemp(directory_.data()), nullptr);
        path_ = directory_ + "/kv.snapshot";
    }
    void TearDown() override { std::filesystem::remove_all(directory_); }
    void write() {
        SnapshotWriter writer(path_, "jobs");
        ASSERT_TRUE(writer.open());
        ASSERT_TRUE(writer.append("one "));
        ASSERT_TRUE(writer.append("two"));
        ASSERT_TRUE(writer.finish(1, 2, 42, {3, 4, 5}));
    }
    std::string contents() const {
        std::ifstream in(path_, std::ios::binary);
        return {std::istreambuf_iterator<char>(in), {}};
    }
    std::string error_of(const std::string& bytes) const {
        std::ofstream(path_, std::ios::binary) << bytes;
        auto header = SnapshotReader().open(path_);
        return header ? "" : header.error();
    }
    size_t count_files() const {
        return size_t(std::distance(std::filesystem::directory_iterator(directory_),
                                    std::filesystem::directory_iterator()));
    }
};

TEST_F(SnapshotFile, ReadsBackWrittenSnapshot) {
    write();
    EXPECT_EQ(count_files(), 1u);
    SnapshotReader reader;
    auto header = reader.open(path_);
    ASSERT_TRUE(header) << header.error();
    EXPECT_EQ(header->group, "jobs");
    EXPECT_EQ(header->index, 42u);
    EXPECT_EQ(header->cluster_high, 1u);
    EXPECT_EQ(header->cluster_low, 2u);
    EXPECT_EQ(header->bytes, 7u);
    EXPECT_EQ(header->history, (SnapshotHistory{3, 4, 5}));
    EXPECT_EQ(*reader.read(0, 100), "one two");
    EXPECT_EQ(*reader.read(4, 2), "tw");
}

TEST_F(SnapshotFile, RefusesOtherFormatVersions) {
    write();
    std::string file = contents();
    for (const uint32_t version : {kUnversionedSnapshotVersion - 1, kSnapshotVersion + 1}) {
        file[8] = char(version);
        EXPECT_NE(error_of(file).find(fmt::format("has format {}, which", version)),
                  std::string::npos);
    }
}

TEST_F(SnapshotFile, DetectsEveryCorruptionAndTruncation) {
    write();
    const std::string good = contents();
    ASSERT_EQ(error_of(good), "");
    for (size_t at = 0; at < good.size(); ++at) {
        std::string bad = good;
        bad[at] = char(bad[at] ^ 0x10);
        EXPECT_NE(error_of(bad), "") << "byte " << at;
        EXPECT_NE(error_of(good.substr(0, at)), "") << "cut at " << at;
    }
    EXPECT_NE(error_of(good + "x"), "");
}

TEST_F(SnapshotFile, UnfinishedWriterRemovesTemporaryFile) {
    write();
    const std::string before = contents();
    {
        SnapshotWriter writer(path_, "jobs");
        ASSERT_TRUE(writer.open());
        ASSERT_TRUE(writer.append("something else"));
        EXPECT_EQ(count_files(), 2u);
    }
    EXPECT_EQ(count_files(), 1u);
    EXPECT_EQ(contents(), before);
}

TEST_F(SnapshotFile, OnlyOwnerCanReadFile) {
    write();
    struct stat status {};
    ASSERT_EQ(::stat(path_.c_str(), &status), 0);
    EXPECT_EQ(status.st_mode & 0777, 0600u);
}

// Regression test: saving to /dev/stdout used to replace that symbolic link with a file.
TEST_F(SnapshotFile, DoesNotReplaceNonRegularFile) {
    ASSERT_EQ(::symlink("/dev/null", path_.c_str()), 0);
    SnapshotWriter writer(path_, "jobs");
    EXPECT_NE(writer.open().error().find("is not a regular file"), std::string::npos);
    ::unlink(path_.c_str());
}

// An operator may have packed a backup again with GNU tar. A long name takes additional headers.
TEST_F(SnapshotFile, IsFoundInArchiveOfGnuTar) {
    write();
    const std::string member = "groups/" + std::string(150, 'g'), archive = directory_ + "/old.tar";
    std::filesystem::create_directory(directory_ + "/groups");
    std::filesystem::copy_file(path_, directory_ + "/" + member);
    ASSERT_TRUE(run_program({"tar", "--create", "--format=gnu", "--mode=go=", "--file=" + archive,
                             "--directory=" + directory_, "kv.snapshot", "groups"},
                            std::chrono::seconds(60)));
    const auto list = [&archive] {
        return list_tar_entries(Fd(::open(archive.c_str(), O_RDONLY | O_CLOEXEC)).get());
    };
    EXPECT_EQ(list().size(), 2u);
    const TarEntry found = list().at(member);
    EXPECT_EQ(found.size, contents().size());
    EXPECT_TRUE(SnapshotReader().open(archive, found.offset));
    std::filesystem::resize_file(archive, found.offset + 1);
    EXPECT_THROW(list(), Failure);
}

TEST_F(SnapshotFile, ReportsMissingDirectory) {
    SnapshotWriter writer(directory_ + "/none/file", "jobs");
    EXPECT_NE(writer.open().error().find("none"), std::string::npos);
}

}  // namespace
}  // namespace assent::ctl
