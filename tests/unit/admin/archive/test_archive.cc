// Tests that a backup is either read exactly as it was written, or refused.
#include <fcntl.h>

#include "admin/archive/archive.h"
#include "common/base/crc32c.h"
#include "common/tar/tar_file.h"
#include "tests/support/temporary_directory.h"
#include "tests/unit/admin/admin_support.h"

namespace assent::admin {
namespace {

class BackupFile : public testing::Test {
  protected:
    void write(const Manifest& manifest) const {
        SnapshotWriter writer(directory_.write(make_snapshot_path("kv"), ""), "kv");
        ASSERT_TRUE(writer.open() && writer.append("data") && writer.finish(1, 2, 3, {}));
        std::filesystem::remove(path_);
        write_archive(manifest, directory_.path(), path_);
    }

    const test::TemporaryDirectory directory_;
    const std::string path_ = directory_.path() + "/backup.tar";
    const Manifest manifest_{"noon", "alpha",        false,
                             "",     {{"kv", "kv"}}, {{.path = "/etc/key", .contents = "secret"}}};
};

TEST_F(BackupFile, DamageIsRefusedOrHarmless) {
    write(manifest_);
    const std::string intact = read_conf_text(path_);
    const auto check = [this](const std::string& bytes) {
        std::filesystem::remove(path_);
        try {
            const Archive archive = open_archive(directory_.write("backup.tar", bytes));
            EXPECT_EQ(archive.describe(), "the backup of noon UTC from alpha");
            EXPECT_EQ(archive.manifest.files, manifest_.files);
            EXPECT_EQ(*archive.groups.at("kv").reader.read(0, 4), "data");
        } catch (const Failure& failure) {
            EXPECT_EQ(failure.exit_code(), int(ExitCode::bad_data)) << failure.what();
        }
    };
    for (size_t at = 0; at != intact.npos; at = intact.find_first_not_of('\0', at + 1)) {
        SCOPED_TRACE(at);
        check(intact.substr(0, at));
        check(std::string(intact).replace(at, 1, 1, char(intact[at] ^ 2)));
    }
}

TEST_F(BackupFile, UnusableBackupIsNoticedWhenItIsWritten) {
    const std::pair<const char*, void (*)(Manifest&)> cases[] = {
        {"no group", [](Manifest& m) { m.applications.clear(); }},
        {"cannot read", [](Manifest& m) { m.applications["jobs"] = "kv"; }},
        {"invalid path", [](Manifest& m) { m.files[0].path = "/etc/../key"; }},
        {"or mode", [](Manifest& m) { m.files[0].mode = 04755; }},
        {"corrupt", [](Manifest& m) { m.host = "two\nlines"; }}};
    for (const auto& [expected, change] : cases) {
        Manifest manifest = manifest_;
        change(manifest);
        EXPECT_FAILURE(write(manifest), expected);
    }
}

TEST(BackupManifest, OfAnUnknownFormatIsRefused) {
    EXPECT_FAILURE(parse_manifest(R"({"format":2})", nullptr), "it has format 2, which");
}

TEST_F(BackupFile, ErrorsNameTheirCause) {
    write(manifest_);
    EXPECT_FAILURE(open_archive(path_).require_group("jobs"), "not of group jobs");
    EXPECT_FAILURE(open_archive(directory_.write("backup.tar.gz", "x")), "Decompress");
    const Fd full(::open("/dev/full", O_WRONLY | O_CLOEXEC));
    EXPECT_FAILURE(TarWriter(full.get(), path_, false).finish(), "No space left");
}

}  // namespace
}  // namespace assent::admin
