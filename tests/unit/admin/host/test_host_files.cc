// Tests which files a backup contains, and how a later version adapts them.
#include <fmt/ranges.h>

#include "admin/host/host_files.h"
#include "admin/host/system.h"
#include "tests/support/temporary_directory.h"
#include "tests/unit/admin/admin_support.h"

namespace assent::admin {
namespace {

Names list_paths(const HostFiles& files) {
    Names paths;
    for (const HostFile& file : files) paths.push_back(file.path);
    return paths;
}

TEST(HostFiles, OversizedOrDamagedSettingsAreRefused) {
    const test::TemporaryDirectory root;
    root.write("/etc/assent/large", std::string(kMaxHostFilesBytes - 1, 'x'));
    EXPECT_FAILURE(collect_host_files({}, root.path()), "exceed 8 MiB");
    root.write("/etc/assent-etcd", "");
    EXPECT_FAILURE(collect_host_files({}, root.path()), "cannot read /etc/assent-etcd");
    EXPECT_FAILURE(get_document({{.path = kSettingsCopyPath, .contents = "x"}}), "damaged");
}

TEST(HostFiles, FailedWriteKeepsThePreviousContents) {
    const test::TemporaryDirectory root;
    const std::string path = root.write("file", "old");
    EXPECT_FAILURE(write_file({.path = path, .owner = "no one", .contents = ""}), "is unknown");
    EXPECT_FAILURE(write_file({.path = path + "/a/b", .contents = ""}), "cannot create");
    EXPECT_FAILURE(set_aside(path + "2"), "cannot rename");
    root.write(fmt::format("file{}next/obstacle", kReplacedSuffix), "");
    EXPECT_FAILURE(rewrite_file(path, "new"), "cannot create");
    root.write("directory/file", "");
    EXPECT_FAILURE(rewrite_file(root.path() + "/directory", "new"), "cannot write");
    EXPECT_EQ(read_conf_text(path), "old");
}

TEST(HostFiles, IncludeReferencedKeysWithTheProtectionOfTheirDirectory) {
    const test::TemporaryDirectory root;
    root.write(kAssentConfPath, "assent-etcd {\ntls_key: /private/a key\n#tls_key: /private/b\n}");
    EXPECT_THROW(collect_host_files({}, root.path()), Failure) << "a key must not be omitted";
    for (const char* path :
         {"/private/a key", "/private/b", kAgentStatePath, "/etc/assent/keys.replaced-1"})
        root.write(path, "secret");
    std::filesystem::permissions(root.path() + "/private", std::filesystem::perms(0700));
    const HostFiles files = collect_host_files(make_cluster(1).document, root.path());
    ASSERT_EQ(list_paths(files), (Names{kAssentConfPath, "/private/a key", kSettingsCopyPath}));
    EXPECT_EQ(files[1].mode, 0600u);
    EXPECT_EQ(files[2].mode, 0600u);
    EXPECT_EQ(get_document(files).version(), 2u);
    EXPECT_TRUE(adapt_saved_settings(files).files == files);
}

TEST(SavedSettings, UnsupportedKeysAndValuesAreDroppedAndNamed) {
    pb::ClusterSettings document = make_cluster(1).document;
    settings::set_values(document, {{"client_port", "5408"},
                                    {"retired_password", "secret"},
                                    {"replication", "retired_mode"}});
    HostFiles files;
    put_document(files, document);
    put_file(files, kAssentConfPath, 0644, "assent {\nport: 9\nlog_level: loud\nretired: 1\n}\n");

    const SavedSettings saved = adapt_saved_settings(files);
    settings::validate_document(get_document(saved.files));
    EXPECT_EQ(settings::get_values(get_document(saved.files)), (Section{{"client_port", "5408"}}));
    EXPECT_EQ(parse_assent_conf(find_contents(saved.files, kAssentConfPath), ""),
              (Section{{"port", "9"}}));
    ASSERT_EQ(saved.notices.size(), 4u);
    const std::string text = fmt::format("{}", fmt::join(saved.notices, "\n"));
    for (const char* word : {"retired_password", "retired_mode", "log_level", "\"retired\""})
        EXPECT_PRED2(contains, text, word);
    EXPECT_FALSE(contains(text, "secret"));
}

TEST(SavedSettings, OlderSealIsAcceptedOnlyInABackup) {
    HostFiles files;
    put_document(files, make_cluster(1).document);
    files[0].contents.replace(0, 8, fmt::format("assent {}", settings::kMinBackupSealFormat));
    EXPECT_FAILURE(get_document(files), "another version");
    EXPECT_EQ(get_document(adapt_saved_settings(files).files).version(), 2u);
}

}  // namespace
}  // namespace assent::admin
