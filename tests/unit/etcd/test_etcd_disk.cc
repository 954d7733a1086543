// Tests the database and the snapshots of assent-etcd.

#include <fcntl.h>
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <rocksdb/db.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include <csignal>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <future>
#include <random>
#include <set>
#include <sstream>

#include "common/base/failure.h"
#include "common/base/fd.h"
#include "common/rocks/pointer.h"
#include "etcd/disk/database.h"
#include "etcd/disk/database_files.h"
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
    return command;
}

pb::Command make_compaction(int64_t revision) {
    pb::Command command;
    command.mutable_compact()->set_revision(revision);
    return command;
}

// Describes the logical state, which excludes obsolete records.
std::string describe(StoreImage stored) {
    const StoreImage image = Store(std::move(stored)).make_image();
    std::string text = image.metadata.DebugString() + image.auth.DebugString();
    for (const RecordPtr& record : image.records)
        text += fmt::format("{}={} {} {}.{} {} {}\n", record->key, image.read_value(*record),
                            record->create_revision, record->mod_revision, record->sub_revision,
                            record->version, record->lease);
    std::map<int64_t, std::string> leases;
    for (const pb::Lease& lease : image.leases) leases[lease.id()] = lease.DebugString();
    for (const auto& [id, lease] : leases) text += lease;
    return text;
}

void save_changes(Database& database, const StoreChanges& changes, const Position& position) {
    database.write(changes, position);
    database.flush();
}

// Returns the image that the database then contains.
StoreImage replace_state(Database& database, const StoreImage& image, const Position& position) {
    const Fd file(::memfd_create("snapshot", MFD_CLOEXEC));
    write_snapshot(file.get(), image);
    StoreImage staged =
        database.stage_snapshot(file.get(), uint64_t(::lseek(file.get(), 0, SEEK_END)));
    database.commit_snapshot(staged, position);
    return staged;
}

StoreImage load_snapshot(int fd, uint64_t length) {
    const auto values = std::make_shared<std::vector<std::string>>();
    StoreImage image = read_snapshot(fd, length, [&](Record& record, const std::string& value) {
        record.id = values->size();
        values->push_back(value);
    });
    image.next_id = values->size();
    image.read_value = [values](const Record& record) { return values->at(record.id); };
    return image;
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
        pb::Command role;
        role.mutable_auth()->mutable_add_role()->set_name("role");
        run(role);
    }
    void TearDown() override { std::filesystem::remove_all(directory_); }

    void run(const pb::Command& command) {
        ASSERT_EQ(store_.apply(command, {++index_, 0}, nullptr), Status{});
    }

    std::string path(const char* name) const { return directory_ + "/" + name; }

    // Saves the store's changes in the database "db", and closes it.
    void save_to_database(const Position& position) {
        Database database(path("db"));
        save_changes(database, store_.take_changes(), position);
    }

    std::filesystem::path find_file(const char* extension) const {
        for (const auto& file : std::filesystem::directory_iterator(path("db"))) {
            if (file.path().extension() == extension) return file.path();
        }
        return {};
    }

    // Writes the store to the file "snapshot", and returns its length.
    uint64_t save() {
        file_ = Fd(::open(path("snapshot").c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
        write_snapshot(file_.get(), store_.make_image());
        return std::filesystem::file_size(path("snapshot"));
    }

    StoreImage save_and_load() {
        const uint64_t length = save();
        return load_snapshot(file_.get(), length);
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

TEST_F(EtcdFiles, OnlyAFlushMakesChangesDurableAndDoesSoAtomically) {
    const Position position{9, UINT64_MAX, 3};
    std::string expected;
    {
        Database database(path("db"));
        database.write(store_.take_changes(), {7, 0, 0});
        EXPECT_EQ(database.position(), Position{});
        run(make_put("large", std::string(5000, 'x')));
        run(make_compaction(5));
        EXPECT_FALSE(store_.collect_garbage(100));
        save_changes(database, store_.take_changes(), position);
        expected = describe(store_.make_image());
        run(make_put("lost", std::string(5000, 'y')));
        database.write(store_.take_changes(), {10, 0, 0});
    }
    Database database(path("db"));
    EXPECT_EQ(database.position(), position);
    EXPECT_EQ(describe(database.take_image()), expected);
}

// One store reads its values from the database, and `store_` keeps them in memory.
TEST_F(EtcdFiles, DatabaseFollowsRandomChanges) {
    std::optional<Database> database(path("db"));
    std::optional<Store> stored(replace_state(*database, store_.make_image(), {1, 1, 2}));
    std::mt19937 random(1);
    for (int step = 1; step <= 2000; ++step) {
        const std::string key = std::to_string(random() % 80);
        const std::string value(random() % 3000, char('a' + step % 26));
        const int64_t history = store_.revision() - store_.compact_revision();
        const auto choice = random() % 100;
        pb::Command command = choice < 80 ? make_put(key, value) : make_delete(key, key + "3");
        if (choice >= 98 && history > 0) {
            command = make_compaction(store_.revision() - int64_t(random()) % history);
        } else if (choice == 97) {
            command.mutable_bump_revision()->set_minimum(store_.revision() + 1);
        }
        run(command);
        ASSERT_EQ(stored->apply(command, {index_, 0}, nullptr), Status{});
        stored->collect_garbage(random() % 6);
        if (random() % 60 != 0) continue;
        const std::shared_ptr<Values> values = [&] {
            const StoreChanges changes = stored->take_changes();
            save_changes(*database, changes, {uint64_t(step), 1, 2});
            changes.values->mark_saved(changes.next_id, 0);
            return random() % 2 ? changes.values : nullptr;
        }();
        if (!values) {
            stored.reset();
            database.emplace(path("db"));
            stored.emplace(database->take_image());
        }
        ASSERT_TRUE(describe(stored->make_image()) == describe(store_.make_image())) << step;
        if (random() % 5 == 0)
            stored.emplace(replace_state(*database, stored->make_image(), {1, 1, 2}));
    }
    EXPECT_EQ(database->verify_values(0, SIZE_MAX), 0u);
}

TEST_F(EtcdFiles, ReplacedValuesStayReadableUntilTheirLastReaderHasGone) {
    for (int i = 0; i < 100; ++i) run(make_put(std::to_string(i), std::string(20'000, 'x')));
    Database database(path("db"));
    database.take_image();
    std::optional<StoreImage> old = replace_state(database, store_.make_image(), {7, 1, 2});
    Store other(replace_state(database, Store().make_image(), {1, 3, 4}));
    const auto defragment = [&] {
        save_changes(database, other.take_changes(), {1, 3, 4});
        EXPECT_TRUE(database.defragment());
        return database.measure_disk_bytes();
    };
    EXPECT_GT(defragment(), 2'000'000u);
    EXPECT_EQ(describe(*old), describe(store_.make_image()));
    old.reset();
    EXPECT_LT(defragment(), 20'000u);
}

TEST_F(EtcdFiles, DefragmentationFreesTheSpaceBetweenLiveValues) {
    for (int i = 0; i < 100; ++i)
        run(make_put(i % 10 ? "replaced" : std::to_string(i), std::string(20'000, 'x')));
    Database database(path("db"));
    save_changes(database, store_.take_changes(), {7, 1, 2});
    run(make_compaction(store_.revision()));
    store_.collect_garbage(SIZE_MAX);
    save_changes(database, store_.take_changes(), {8, 1, 2});
    EXPECT_TRUE(database.defragment());
    EXPECT_LT(database.measure_disk_bytes(), 250'000u);
    EXPECT_EQ(database.verify_values(0, SIZE_MAX), 0u);
}

// A flush on another thread than the writer's could make a part of a write durable.
TEST_F(EtcdFiles, DefragmentationNeverFlushes) {
    save_to_database({7, 1, 2});
    run(make_put("large", std::string(2000, 'x')));
    {
        Database database(path("db"));
        database.write(store_.take_changes(), {8, 1, 2});
        EXPECT_TRUE(database.defragment());
    }
    EXPECT_EQ(Database(path("db")).position(), (Position{7, 1, 2}));
}

TEST_F(EtcdFiles, DatabaseWithoutItsIndexFileIsKeptButNotLoaded) {
    save_to_database({7, 1, 2});
    std::filesystem::remove(path("db/CURRENT"));
    const auto files = read_files(path("db"));
    EXPECT_EQ(Database(path("db")).position(), Position{});
    EXPECT_EQ(read_files(path("db/damaged-1")).size(), files.size());
    for (const auto& [name, contents] : read_files(path("db/damaged-1")))
        EXPECT_EQ(files.at(path("db/") + std::filesystem::path(name).filename().string()),
                  contents);
}

// The errors are injected above RocksDB, which sees only intact files.
TEST_F(EtcdFiles, DamagedValueIsNeverReturnedAndEndsTheDatabase) {
    run(make_put("large", std::string(100'000, 'x')));
    const StoreChanges changes = store_.take_changes();
    for (const bool is_read : {false, true}) {
        {
            bool is_damaged = false;
            Database database(path("db"), [&](StorageStep step) {
                return is_damaged && step == StorageStep::verify ? EBADMSG : 0;
            });
            save_changes(database, changes, {7, 1, 2});
            const ReadValueFn read = database.take_image().read_value;
            is_damaged = true;
            EXPECT_PRED_FORMAT2(testing::IsSubstring, "sets the damaged files aside",
                                capture_failure([&] {
                                    if (is_read)
                                        read(*store_.find("large"));
                                    else
                                        database.verify_values(0, SIZE_MAX);
                                }));
            EXPECT_TRUE(database.failure());
        }
        EXPECT_EQ(Database(path("db")).position(), Position{});
    }
}

TEST_F(EtcdFiles, MissingFileOfValuesIsFoundAtTheStart) {
    run(make_put("large", std::string(100'000, 'x')));
    save_to_database({7, 1, 2});
    ASSERT_TRUE(std::filesystem::remove(find_file(".blob")));
    EXPECT_EQ(Database(path("db")).position(), Position{});
}

// RocksDB itself finds nothing wrong with a database that lacks a key.
TEST_F(EtcdFiles, DatabaseThatLacksAnyKeyIsNotLoaded) {
    const StoreChanges changes = store_.take_changes();
    int number = 0;
    for (const char* prefix : {"d", "h", "l", "u"}) {
        {
            Database database(path("db"));
            save_changes(database, changes, {7, 1, 2});
        }
        {
            DatabaseFiles files(path("db"), {});
            files.open(DatabaseFiles::OpenMode::read_write);
            const std::unique_ptr<rocksdb::Iterator> entry(files.db().NewIterator({}));
            entry->Seek(prefix);
            ASSERT_TRUE(files.db().Delete({}, entry->key()).ok());
        }
        Database database(path("db"));
        EXPECT_EQ(describe(database.take_image()), describe(Store().make_image())) << prefix;
        EXPECT_TRUE(std::filesystem::exists(path("db/damaged-") + std::to_string(++number)));
    }
}

TEST_F(EtcdFiles, DatabaseOfAnotherFormatIsRefusedAndLeftUntouched) {
    save_to_database({7, 1, 2});
    for (const uint32_t format : {4u, 6u}) {
        {
            DatabaseFiles files(path("db"), nullptr);
            files.open(DatabaseFiles::OpenMode::read_write);
            std::string bytes;
            pb::StoreHeader header;
            ASSERT_TRUE(files.db().Get({}, "h", &bytes).ok() && header.ParseFromString(bytes));
            header.set_format(format);
            ASSERT_TRUE(files.db().Put({}, "h", header.SerializeAsString()).ok());
        }
        const auto files = read_files(directory_);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, fmt::format("has format {}, which", format),
                            capture_failure([&] { const Database database(path("db")); }));
        EXPECT_TRUE(read_files(directory_) == files);
    }
}

TEST_F(EtcdFiles, SnapshotOfAnotherFormatIsRefused) {
    const uint64_t length = save();
    for (const int format : {2, 4}) {
        // The format is the first field of the header, whose length takes one or two bytes.
        char start[4];
        ASSERT_EQ(::pread(file_.get(), start, sizeof start, 0), 4);
        const char byte = char(format);
        ASSERT_EQ(::pwrite(file_.get(), &byte, 1, start[0] & 0x80 ? 3 : 2), 1);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, fmt::format("has format {}, which", format),
                            capture_failure([&] { load_snapshot(file_.get(), length); }));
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
        EXPECT_THROW(load_snapshot(file_.get(), part), Failure) << part;
    ASSERT_EQ(::ftruncate(file_.get(), off_t(length - 1)), 0);
    EXPECT_THROW(load_snapshot(file_.get(), length), Failure);
}

TEST_F(EtcdFiles, UnsupportedVersionsAreRefusedAndLeftUntouched) {
    for (const uint32_t version : {0u, kStoreVersion + 1}) {
        const std::string reason = fmt::format("has format {}, which", version);
        store_.set_version(version);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, reason,
                            capture_failure([&] { save_and_load(); }));

        std::filesystem::remove_all(path("db"));
        save_to_database({7, 1, 2});
        const auto files = read_files(directory_);
        EXPECT_PRED_FORMAT2(testing::IsSubstring, reason,
                            capture_failure([&] { const Database database(path("db")); }));
        EXPECT_TRUE(read_files(directory_) == files);
    }
}

// ---- Storage errors. They are injected above RocksDB, which sees only intact files.

class EtcdStorageErrors : public EtcdFiles {
  protected:
    using Steps = std::set<StorageStep>;
    static constexpr Position kOld{7, 1, 2}, kNew{9, 1, 2};

    void SetUp() override {
        EtcdFiles::SetUp();
        old_image_ = store_.make_image();
    }

    void create_database() {
        std::filesystem::remove_all(path("db"));
        Database database(path("db"));
        replace_state(database, old_image_, kOld);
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
    const pb::Command commands[] = {make_put("d", std::string(2000, 'x')), make_compaction(5)};
    for (const pb::Command& command : commands) run(command);
    for (const bool is_replacement : {false, true}) {
        const auto open_and_change = [&](const FaultInjector& inject) {
            Database database(path("db"), inject);
            Store stored(database.take_image());
            for (const pb::Command& command : commands) stored.apply(command, {}, nullptr);
            stored.collect_garbage(100);
            const std::string error = capture_failure([&] {
                if (is_replacement)
                    replace_state(database, store_.make_image(), kNew);
                else
                    save_changes(database, stored.take_changes(), kNew);
            });
            EXPECT_EQ(database.failure().has_value(), !error.empty());
            if (error.empty()) return;
            EXPECT_EQ(database.position(), kOld);
            database.write(stored.take_changes(), {10, 1, 2});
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
    expect_advice(capture_failure([&] { load_snapshot(unreadable.get(), length); }), EBADF);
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
        }).write(Store().take_changes(), kNew);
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
