// The upgrade in "The C++ state machine interface", with the methods that the reference omits. The
// program also contains all other tests in C++, because each translation unit that uses the test
// kit takes long to compile.
//
// usage: fleet VERSION DIRECTORY | fleet [--gtest_filter=PATTERN]
#include "../examples/allocator/pool_test.cc"
#include "../rooms/rooms_test.cc"

namespace mistake {
#define Rooms RoomsWithMistake
#include "../rooms/rooms-with-mistake.hpp"
#include "../rooms/rooms_test.cc"
#undef Rooms
}  // namespace mistake

namespace v1 {

struct Vm {
    std::string name;
    std::string notes;
    ASSENT_FIELDS(name, notes)
};

struct Fleet {
    std::map<uint64_t, Vm> vms;
    int quota_gib = 8;
    ASSENT_FIELDS(vms, quota_gib)

    uint64_t create(std::string name) {
        vms.emplace(vms.size() + 1, Vm{name, ""});
        return vms.size();
    }

    static void describe(assent::Methods<Fleet>& methods) {
        methods.add("create", &Fleet::create, "name");
    }
};

}  // namespace v1

struct Vm {
    std::string name;
    ASSENT_FIELDS(name)
};

struct Fleet {
    static constexpr uint32_t version = 2;
    using Previous = v1::Fleet;

    std::map<uint64_t, Vm> vms;
    int quota_mib = 4096;
    ASSENT_FIELDS(vms, quota_mib)

    void migrate(const Previous& old) { quota_mib = old.quota_gib * 1024; }

    uint64_t create(std::string name) {
        vms.emplace(vms.size() + 1, Vm{name});
        return vms.size();
    }
    int get_quota() const { return quota_mib; }

    static void describe(assent::Methods<Fleet>& methods) {
        methods.discard("quota_gib");         // a field of the old class
        methods.discard("vms.notes");         // a field of each of its VMs
        methods.on_upgrade(&Fleet::migrate);  // optional; a Context& may precede `old`
        methods.add("create", &Fleet::create, "name");
        methods.add("get_quota", &Fleet::get_quota);
    }
};

TEST(Fleet, Upgrade) {
    assent::TestCluster<Fleet, v1::Fleet> cluster;
    cluster.load_backup("backup.tar", "cppfleet");
    cluster.add_old_client().call(&v1::Fleet::create, "web");
    cluster.upgrade();
    EXPECT_EQ(cluster.state().vms.at(1).name, "db");
    EXPECT_EQ(cluster.state().vms.at(2).name, "web");
    EXPECT_EQ(cluster.call(&Fleet::get_quota), 8192);
}

int main(int argc, char** argv) {
    testing::InitGoogleTest(&argc, argv);
    if (argc != 3) return RUN_ALL_TESTS();
    if (argv[1] == std::string("1"))
        assent::Replica<v1::Fleet>({.group = "cppfleet", .directory = argv[2]}).run_until_signal();
    else
        assent::Replica<Fleet>({.group = "cppfleet", .directory = argv[2]}).run_until_signal();
}
