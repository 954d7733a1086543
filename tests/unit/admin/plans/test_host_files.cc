// Tests which files a backup contains, and the conversion of those of version 0.10.0.
#include "tests/support/temporary_directory.h"
#include "admin/plans/host_files.h"
#include "admin/plans/system.h"
#include "admin_support.h"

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
    EXPECT_TRUE(upgrade_host_files(files) == files);
}

constexpr char kOldKeysPath[] = "/etc/assent/clients.keys";
constexpr char kOldEtcdPath[] = "/etc/assent-etcd/assent-etcd.conf";

std::string make_key_line(const std::string& name) {
    return name + ":" + std::string(32, 'a') + "\n";
}

HostFiles upgrade(const Section& contents_by_path) {
    HostFiles files;
    for (const auto& [path, contents] : contents_by_path) put_file(files, path, 0600, contents);
    files = upgrade_host_files(files);
    settings::validate_document(get_document(files));
    return files;
}

TEST(OldBackup, ConvertsAllSettingsAndKeys) {
    const HostFiles files = upgrade({{kAssentConfPath, R"(assent {
    groups: kv etcd, jobs
    client_port: 5408
    tls: yes
    ack_transport: cpg
    arbiter_1: third
    arbiter_2: off
    etcd {
        application: attached
        user: assent-etcd
    }
    jobs {
        generation: 2
        priority: 5
        read: key:web alice alice
    }
    removed {
        generation: 1
        application: attached
    }
})"},
                                     {kOldEtcdPath, R"(; a comment
[assent-etcd]
listen =
TLS_Listen: [::]:2379,
    192.0.2.1:2380
tls_key = /etc/assent-etcd/server.key
tls_client_ca =
other_daemons_key = /etc/assent-etcd/peer.key
max_request_bytes = 1536K
#quota_bytes = 2G

[node 1]
addresses = 192.0.2.1
agent = /usr/sbin/fence_ipmilan
parameters =
    ip=198.51.100.1
    # a comment

    password = a=b:{c
)"},
                                     {"/etc/assent-etcd/peer.key", make_key_line("peer")},
                                     {kOldKeysPath, make_key_line("web") + make_key_line("peer")}});
    const pb::ClusterSettings document = get_document(files);
    EXPECT_EQ(settings::get_values(document),
              (Section{{"groups", "kv,etcd,jobs"},
                       {"client_port", "5408"},
                       {"kv.write", "key:web,key:peer"},
                       {"etcd.application", "attached"},
                       {"etcd.user", "assent-etcd"},
                       {"etcd.write", "key:peer"},
                       {"jobs.read", "key:web,alice"},
                       {"assent-etcd.max_request_bytes", "1536K"},
                       {"assent-etcd.fence.1.addresses", "192.0.2.1"},
                       {"assent-etcd.fence.1.agent", "/usr/sbin/fence_ipmilan"},
                       {"assent-etcd.fence.1.parameters.ip", "198.51.100.1"},
                       {"assent-etcd.fence.1.parameters.password", "a=b:{c"}}));
    EXPECT_EQ(parse_assent_conf(find_contents(files, kAssentConfPath), ""),
              (Section{{"tls", "on"},
                       {"jobs.priority", "5"},
                       {"assent-etcd.listen", ""},
                       {"assent-etcd.tls_listen", "[::]:2379,192.0.2.1:2380"},
                       {"assent-etcd.tls_key", "/etc/assent-etcd/server.key"},
                       {"assent-etcd.other_daemons_key", "/etc/assent-etcd/peer.key"}}));
    ASSERT_EQ(document.keys_size(), 2);
    EXPECT_EQ(document.keys(0).secret(), std::string(16, '\xaa'));
    EXPECT_EQ(list_paths(files),
              (Names{"/etc/assent-etcd/peer.key", kAssentConfPath, kSettingsCopyPath}));
}

TEST(OldBackup, ReadsTheSectionOfCorosyncConf) {
    const HostFiles files =
        upgrade({{kCorosyncConfPath, "assent {\nclient_keys: off\nlease_ms: 0\n}\n"},
                 {kOldKeysPath, make_key_line("unused")}});
    EXPECT_EQ(settings::get_values(get_document(files)),
              (Section{{"client_tls", "off"}, {"lease_ms", "0"}, {"kv.write", "key:*"}}));
    EXPECT_TRUE(get_document(files).keys().empty());
}

TEST(OldBackup, RenamesKeysWhoseNamesHaveBecomeInvalid) {
    const HostFiles files =
        upgrade({{kOldKeysPath, make_key_line("web/2") + make_key_line("a b,root")}});
    EXPECT_EQ(settings::get_values(get_document(files)),
              (Section{{"kv.write", "key:web_2,key:a_b_root"}}));
}

}  // namespace
}  // namespace assent::admin
