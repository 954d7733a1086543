// Tests the database and the snapshots of assent-etcd.

#include <fcntl.h>
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <rocksdb/db.h>
#include <sys/resource.h>

#include <csignal>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <future>
#include <random>
#include <set>
#include <sstream>

#include "base/failure.h"
#include "base/fd.h"
#include "base/rocksdb_pointer.h"
#include "etcd/disk/database.h"
#include "etcd/disk/snapshot.h"

namespace assent::etcd {
namespace {

pb::Command make_put(const std::string& key, const std::string& value, int64_t lease = 0) {
    pb::Command command;
    command.mutable_put()->set_key(key);
    command.mutable_put()->set_value(value);
    command.mutable_put()->set_lease(lease);
    return command;
}

pb::Command make_delete(const std::string& key, const std::string& end = "") {
    pb::Command command;
    command.mutable_delete_range()->set_key(key);
    command.mutable_delete_range()->set_range_end(end);
    return command;
}

pb::Command make_grant(int64_t id) {
    pb::Command command;
    command.mutable_grant()->set_id(id);
    command.mutable_grant()->set_ttl(30);
    command.mutable_caller()->set_user("alice");
    command.mutable_caller()->set_node(2);
    command.mutable_caller()->set_uid(UINT32_MAX);
    return command;
}

pb::Command make_compaction(int64_t revision) {
    pb::Command command;
    command.mutable_compact()->set_revision(revision);
    return command;
}

std::string describe(const StoreImage& image) {
    std::string text = image.metadata.DebugString();
    for (const RecordPtr& record : image.records)
        text += fmt::format("{}={} {} {}.{} {} {}\n", record->key, record->value,
                            record->create_revision, record->mod_revision, record->sub_revision,
                            record->version, record->lease);
    std::map<int64_t, std::string> leases;
    for (const pb::Lease& lease : image.leases) leases[lease.id()] = lease.DebugString();
    for (const auto& [id, lease] : leases) text += lease;
    return text;
}

// Returns the message of the Failure that `action` throws, or an empty string.
std::string capture_failure(const std::function<void()>& action) {
    try {
        action();
        return {};
    } catch (const Failure& failure) {
        return failure.what();
    }
}

// Returns the contents of all files below a directory, by path.
std::map<std::string, std::string> read_files(const std::string& directory) {
    std::map<std::string, std::string> files;
    for (const auto& entry : std::filesystem::recursive_directory_iterator(directory)) {
        std::ostringstream contents;
        if (entry.is_regular_file()) contents << std::ifstream(entry.path()).rdbuf();
        files[entry.path()] = contents.str();
    }
    return files;
}

class EtcdFiles : public testing::Test {
  protected:
    void SetUp() override {
        ASSERT_NE(::mkdtemp(directory_.data()), nullptr);
        // These commands create the revisions 2 to 6.
        for (const pb::Command& command :
             {make_grant(7), make_grant(-1), make_put("a", "1"), make_put("b", "", 7),
              make_put("a", "2"), make_put("c", std::string("\0\xff", 2)), make_delete("c")})
            run(command);
    }
    void TearDown() override { std::filesystem::remove_all(directory_); }

    void run(const pb::Command& command) {
        ASSERT_EQ(store_.apply(command, {++index_, 0}, nullptr), Status{});
    }

    std::string path(const char* name) const { return directory_ + "/" + name; }

    // Writes the store to the file "snapshot", and returns its length.
    uint64_t save() {
        file_ = Fd(::open(path("snapshot").c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
        write_snapshot(file_.get(), store_.make_image());
        return std::filesystem::file_size(path("snapshot"));
    }

    StoreImage save_and_load() {
        const uint64_t length = save();
        return read_snapshot(file_.get(), length);
    }

    std::string directory_ = testing::TempDir() + "assent-etcd-XXXXXX";
    Store store_;
    uint64_t index_ = 0;
    Fd file_;
};

TEST_F(EtcdFiles, NewDatabaseContainsAnEmptyStore) {
    Database database(path("db"));
    EXPECT_EQ(database.position(), Position{});
    EXPECT_EQ(describe(database.take_image()), describe(Store().make_image()));
}

TEST_F(EtcdFiles, DatabaseKeepsChangesWhenReopened) {
    const Position position{9, UINT64_MAX, 3};
    {
        Database database(path("db"));
        database.write(store_.take_changes(), {7, 0, 0});
        pb::Command revoke;
        revoke.mutable_revoke()->set_id(7);
        run(revoke);
        run(make_compaction(5));
        EXPECT_FALSE(store_.collect_garbage(100));
        database.write(store_.take_changes(), position);
    }
    Database database(path("db"));
    EXPECT_EQ(database.position(), position);
    EXPECT_EQ(describe(database.take_image()), describe(store_.make_image()));
}

// Compactions remove records from the middle of blocks, and imports insert records there.
TEST_F(EtcdFiles, DatabaseFollowsRandomChangesAcrossBlocks) {
    std::optional<Database> database(path("db"));
    std::mt19937 random(1);
    for (int step = 1; step <= 3000; ++step) {
        const std::string key = std::to_string(random() % 80);
        const std::string value(random() % 20 == 0 ? 40'000 : random() % 3000,
                                char('a' + step % 26));
        const int64_t history = store_.revision() - store_.compact_revision();
        const auto choice = random() % 100;
        pb::Command command = choice < 80 ? make_put(key, value) : make_delete(key, key + "3");
        if (choice >= 98 && history > 0) {
            command = make_compaction(store_.revision() - int64_t(random()) % history);
        } else if (choice == 97) {
            pb::KeyValue& kv = *command.mutable_import_keys()->add_kvs();
            Record{key, value, 1, std::max<int64_t>(store_.revision() - int64_t(random() % 200), 1),
                   1}
                .copy_to(kv);
        }
        run(command);
        store_.collect_garbage(random() % 6);
        if (random() % 40 != 0) continue;
        database->write(store_.take_changes(), {uint64_t(step), 1, 2});
        if (random() % 2 == 0) {
            database.emplace(path("db"));
            ASSERT_TRUE(describe(database->take_image()) == describe(store_.make_image()))
                << "step " << step;
        }
        if (random() % 10 == 0) database->replace(store_.make_image(), database->position());
    }
}

TEST_F(EtcdFiles, ReplacementLeavesNothingOfTheOldState) {
    Database(path("db")).write(store_.take_changes(), {7, 1, 2});
    for (const uint64_t round : {1, 2, 3}) {
        Store other;
        ASSERT_TRUE(other.apply(make_grant(int64_t(round)), {1, 0}, nullptr).is_ok());
        {
            Database database(path("db"));
            database.replace(other.make_image(), {1, 3, 4});
            other.take_changes();
            ASSERT_TRUE(other.apply(make_put("x", std::to_string(round)), {2, 0}, nullptr).is_ok());
            database.write(other.take_changes(), {round, 3, 4});
        }
        Database database(path("db"));
        EXPECT_EQ(database.position(), (Position{round, 3, 4}));
        EXPECT_EQ(describe(database.take_image()), describe(other.make_image()));
    }
}

TEST_F(EtcdFiles, DatabaseWithoutItsIndexFileIsKeptButNotLoaded) {
    Database(path("db")).write(store_.take_changes(), {7, 1, 2});
    std::filesystem::remove(path("db/CURRENT"));
    const auto files = read_files(path("db"));
    EXPECT_EQ(Database(path("db")).position(), Position{});
    EXPECT_EQ(read_files(path("db/damaged-1")).size(), files.size());
    for (const auto& [name, contents] : read_files(path("db/damaged-1")))
        EXPECT_EQ(files.at(path("db/") + std::filesystem::path(name).filename().string()),
                  contents);
}

TEST_F(EtcdFiles, DamagedLogIsKeptAndItsIntactPartIsLoaded) {
    {
        Database database(path("db"));
        database.write(store_.take_changes(), {7, 1, 2});
        run(make_put("large", std::string(100'000, 'x')));
        database.write(store_.take_changes(), {8, 1, 2});
    }
    std::filesystem::path log;
    for (const auto& file : std::filesystem::directory_iterator(path("db"))) {
        if (file.path().extension() == ".log") log = file.path();
    }
    std::fstream(log, std::ios::in | std::ios::out).seekp(50'000).put('y');
    const std::string contents = read_files(path("db")).at(log);
    for (int start = 0; start < 2; ++start) EXPECT_EQ(Database(path("db")).position().applied, 7u);
    EXPECT_TRUE(read_files(path("db/damaged-1")).at(path("db/damaged-1") / log.filename()) ==
                contents);
    EXPECT_FALSE(std::filesystem::exists(path("db/damaged-2")));
}

// RocksDB itself finds nothing wrong with a database that lacks a key.
TEST_F(EtcdFiles, DatabaseThatLacksAnyKeyIsNotLoaded) {
    const StoreChanges changes = store_.take_changes();
    int number = 0;
    for (const char* prefix : {"Ad", "Ah", "Al"}) {
        Database(path("db")).write(changes, {7, 1, 2});
        {
            RocksdbPointer opened = nullptr;
            ASSERT_TRUE(rocksdb::DB::Open({}, path("db"), &opened).ok());
            const std::unique_ptr<rocksdb::DB> db(std::move(opened));
            const std::unique_ptr<rocksdb::Iterator> entry(db->NewIterator({}));
            entry->Seek(prefix);
            ASSERT_TRUE(db->Delete({}, entry->key()).ok());
        }
        Database database(path("db"));
        EXPECT_EQ(describe(database.take_image()), describe(Store().make_image())) << prefix;
        EXPECT_TRUE(std::filesystem::exists(path("db/damaged-") + std::to_string(++number)));
    }
}

TEST_F(EtcdFiles, DatabaseIsLocked) {
    Database database(path("db"));
    EXPECT_THROW(Database{path("db")}, Failure);
}

TEST_F(EtcdFiles, SnapshotContainsTheCompleteState) {
    EXPECT_EQ(describe(save_and_load()), describe(store_.make_image()));
}

TEST_F(EtcdFiles, TruncatedSnapshotsAreRejected) {
    const uint64_t length = save();
    for (const uint64_t part : {uint64_t{0}, uint64_t{20}, length / 2, length - 1})
        EXPECT_THROW(read_snapshot(file_.get(), part), Failure) << part;
    ASSERT_EQ(::ftruncate(file_.get(), off_t(length - 1)), 0);
    EXPECT_THROW(read_snapshot(file_.get(), length), Failure);
}

TEST_F(EtcdFiles, UnsupportedVersionsAreRefusedAndLeftUntouched) {
    for (const uint32_t version : {0u, kStoreVersion + 1}) {
        const char* advice = version == 0 ? "See OLD DATA" : "Upgrade assent-etcd";
        store_.set_version(version);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, advice,
                            capture_failure([&] { save_and_load(); }));

        std::filesystem::remove_all(path("db"));
        Database(path("db")).replace(store_.make_image(), {7, 1, 2});
        const auto files = read_files(directory_);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, advice,
                            capture_failure([&] { const Database database(path("db")); }));
        EXPECT_TRUE(read_files(directory_) == files);
    }
}

TEST_F(EtcdFiles, SqliteFilesAreRefusedAndLeftUntouched) {
    std::ofstream(path("store.sqlite")) << "SQLite format 3" << '\0';
    const auto files = read_files(directory_);
    for (const char* name : {"db", "db/"}) {
        EXPECT_PRED_FORMAT2(testing::IsSubstring, "store.sqlite: it has the format of",
                            capture_failure([&] { const Database database(path(name)); }));
    }
    const Fd file(::open(path("store.sqlite").c_str(), O_RDONLY | O_CLOEXEC));
    EXPECT_PRED_FORMAT2(testing::IsSubstring, "See OLD DATA",
                        capture_failure([&] { read_snapshot(file.get(), 16); }));
    EXPECT_EQ(read_files(directory_), files);
}

// ---- Storage errors. They are injected above RocksDB, which sees only intact files.

class EtcdStorageErrors : public EtcdFiles {
  protected:
    using Steps = std::set<StorageStep>;
    static constexpr Position kOld{7, 1, 2}, kNew{9, 1, 2};

    void SetUp() override {
        EtcdFiles::SetUp();
        old_image_ = store_.make_image();
        store_.take_changes();
    }

    void create_database() {
        std::filesystem::remove_all(path("db"));
        Database(path("db")).replace(old_image_, kOld);
    }

    // Runs `operation` repeatedly, each time on a fresh database and with an error in the next of
    // its steps. Calls `verify` after each failure, and returns the kinds of steps that failed.
    Steps fail_each_step(const std::function<void(const FaultInjector&)>& operation,
                         const std::function<void()>& verify) {
        Steps failed;
        for (int target = 0;; ++target) {
            SCOPED_TRACE(target);
            create_database();
            int count = 0;
            const FaultInjector inject = [&](StorageStep step) {
                if (count++ != target) return 0;
                failed.insert(step);
                return EIO;
            };
            const std::string message = capture_failure([&] { operation(inject); });
            if (count <= target) {
                EXPECT_EQ(message, "");
                return failed;
            }
            EXPECT_PRED_FORMAT2(testing::IsSubstring, path("db"), message);
            expect_advice(message, EIO);
            verify();
        }
    }

    static void expect_advice(const std::string& message, int error) {
        EXPECT_PRED_FORMAT2(testing::IsSubstring,
                            fmt::format("{}. See STORAGE ERRORS", std::strerror(error)), message);
    }

    void expect_old_or_new_state() {
        Database database(path("db"));
        const bool is_new = database.position() == kNew;
        EXPECT_TRUE(is_new || database.position() == kOld);
        EXPECT_EQ(describe(database.take_image()),
                  describe(is_new ? store_.make_image() : old_image_));
    }

    StoreImage old_image_;
};

TEST_F(EtcdStorageErrors, ErrorInAnyStepLeavesACompleteStateAndStopsLaterWrites) {
    run(make_put("d", "new"));
    run(make_compaction(5));
    store_.collect_garbage(100);
    const StoreChanges changes = store_.take_changes();
    for (const bool is_replacement : {false, true}) {
        const auto open_and_change = [&](const FaultInjector& inject) {
            Database database(path("db"), inject);
            const std::string error = capture_failure([&] {
                is_replacement ? database.replace(store_.make_image(), kNew)
                               : database.write(changes, kNew);
            });
            EXPECT_EQ(database.has_failed(), !error.empty());
            if (error.empty()) return;
            EXPECT_EQ(database.position(), kOld);
            database.write({store_.metadata(), {}, {}, {}, {}}, {10, 1, 2});
        };
        EXPECT_EQ(fail_each_step(open_and_change, [&] { expect_old_or_new_state(); }),
                  (Steps{StorageStep::lock, StorageStep::open, StorageStep::read,
                         StorageStep::verify, StorageStep::write, StorageStep::sync}));
    }
}

TEST_F(EtcdStorageErrors, InterruptedQuarantineIsCompletedAndKeepsEveryFile) {
    std::map<std::string, std::string> original;
    const auto open_damaged = [&](const FaultInjector& inject) {
        const Database database(path("db"), [&](StorageStep step) {
            if (step == StorageStep::verify) return EBADMSG;
            return step == StorageStep::quarantine ? inject(step) : 0;
        });
        EXPECT_EQ(database.position(), Position{});
    };
    const auto record_and_open = [&](const FaultInjector& inject) {
        original = read_files(path("db"));
        open_damaged(inject);
    };
    const auto verify = [&] {
        open_damaged([](StorageStep) { return 0; });
        std::map<std::string, std::string> kept;
        for (const auto& [name, contents] : read_files(path("db"))) {
            const std::filesystem::path file(name);
            if (file.parent_path().filename() != "db")
                kept[path("db/") + file.filename().string()] = contents;
        }
        EXPECT_TRUE(kept == original);
    };
    EXPECT_EQ(fail_each_step(record_and_open, verify), Steps{StorageStep::quarantine});
}

TEST_F(EtcdStorageErrors, SnapshotErrorsNameTheirCause) {
    const Fd full(::open("/dev/full", O_WRONLY | O_CLOEXEC));
    expect_advice(capture_failure([&] { write_snapshot(full.get(), old_image_); }), ENOSPC);
    const uint64_t length = save();
    const Fd unreadable(::open(path("snapshot").c_str(), O_WRONLY | O_CLOEXEC));
    expect_advice(capture_failure([&] { read_snapshot(unreadable.get(), length); }), EBADF);
}

// The child of each test executes the program again, because RocksDB has started threads.
class EtcdAbortDeathTest : public EtcdStorageErrors {
  protected:
    void SetUp() override {
        testing::GTEST_FLAG(death_test_style) = "threadsafe";
        if (const char* inherited = std::getenv(kVariable)) {
            directory_ = inherited;
            return;
        }
        EtcdStorageErrors::SetUp();
        create_database();
        ::setenv(kVariable, directory_.c_str(), 1);
    }
    ~EtcdAbortDeathTest() override { ::unsetenv(kVariable); }

    void abort_at(StorageStep target) {
        Database(path("db"), [target](StorageStep step) {
            if (step == target) std::abort();
            return 0;
        }).write({}, kNew);
    }

    static constexpr const char* kVariable = "ASSENT_TEST_ABORT_DIRECTORY";
};

TEST_F(EtcdAbortDeathTest, AbortDuringVerificationSetsTheFilesAsideAtTheNextStart) {
    EXPECT_EXIT(abort_at(StorageStep::read), testing::ExitedWithCode(1), "STORAGE ERRORS");
    EXPECT_EQ(Database(path("db")).position(), Position{});
    EXPECT_TRUE(std::filesystem::exists(path("db/damaged-1/CURRENT")));
}

TEST_F(EtcdAbortDeathTest, AbortDuringAWriteOrInTheBackgroundKeepsTheDatabase) {
    EXPECT_EXIT(abort_at(StorageStep::write), testing::ExitedWithCode(1), "STORAGE ERRORS");
    const auto abort_in_background = [this] {
        const Database database(path("db"));
        rocksdb::Env::Default()->Schedule([](void*) { std::abort(); }, nullptr);
        std::promise<void> never;
        never.get_future().wait_for(std::chrono::seconds(30));
    };
    EXPECT_EXIT(abort_in_background(), testing::ExitedWithCode(1), "STORAGE ERRORS");
    expect_old_or_new_state();
}

TEST_F(EtcdAbortDeathTest, UnrelatedAbortIsNotBlamedOnTheDatabase) {
    const auto abort_elsewhere = [this] {
        const Database database(path("db"));
        const rlimit no_core{};
        ::setrlimit(RLIMIT_CORE, &no_core);
        std::abort();
    };
    EXPECT_EXIT(abort_elsewhere(), testing::KilledBySignal(SIGABRT), "");
}

}  // namespace
}  // namespace assent::etcd
