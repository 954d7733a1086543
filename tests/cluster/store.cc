// Tests <assent/store.hpp> against the local assentd, which must be otherwise idle. Exits with 0 on
// success. "./check asan" and "./check tsan" run it with a sanitizer.
#include <assent/store.hpp>
#include <cstdio>
#include <cstdlib>
#include <thread>

#define MUST(...)                                             \
    do {                                                      \
        if (__VA_ARGS__) break;                               \
        std::printf("line %d: %s\n", __LINE__, #__VA_ARGS__); \
        std::exit(1);                                         \
    } while (0)
#define MUST_THROW(Exception, ...) MUST(throws<Exception>([&] { (void)(__VA_ARGS__); }))

namespace {

using namespace assent;
using namespace std::chrono_literals;

template <typename Exception, typename Call> bool throws(const Call& call) {
    try {
        call();
    } catch (const Exception&) {
        return true;
    }
    return false;
}

template <typename Work> void run_in_threads(int count, const Work& work) {
    std::vector<std::thread> threads;
    for (int i = 0; i < count; ++i) threads.emplace_back(work);
    for (std::thread& thread : threads) thread.join();
}

std::string describe_next(KeyWatch& watch) {
    const Change change = watch.next(30s).value();
    return change.key + (change.value ? "=" + *change.value : " deleted") +
           (change.has_more ? "," : "") + (change.has_expired ? " with its lock" : "");
}

void test_versions_and_conditions(const Store& store) {
    MUST(!store.get("cc/color"));
    store.put("cc/color", "blue", {.if_version = 0});
    const Item item = store.get("cc/color").value();
    MUST(item.key == "cc/color" && item.value == "blue" && item.version != 0);
    store.put("cc/color", std::string("r\0d", 3), {.if_version = item.version});
    MUST_THROW(CompareFailed, store.put("cc/color", "green", {.if_version = item.version}));
    MUST_THROW(CompareFailed, store.erase("cc/color", {.if_version = item.version}));
    MUST(store.get("cc/color")->value == std::string("r\0d", 3));
    store.put("cc/color", "");
    MUST(store.get("cc/color").value().value.empty());
    store.erase("cc/color");
    MUST(!store.get("cc/color"));
    MUST_THROW(LibraryError, store.put("", "no key"));
}

void test_operations_own_their_data(const Store& store) {
    std::vector<Op> ops;
    for (int i = 0; i < 3; ++i)
        ops.push_back(Op::put("cc/volumes/catalog/entry-" + std::to_string(i), "ready"));
    store.txn(ops);
    const Scan items = store.scan("cc/volumes/");
    MUST(items.size() == 3 && items[2].key == "cc/volumes/catalog/entry-2");
    MUST(items[2].version == store.get(items[2].key)->version);
}

void test_reads_add_no_entries(const Store& store) {
    const uint64_t index = store.txn({Op::put("cc/read", "1")}).index;
    for (int i = 0; i < 10; ++i) {
        MUST(store.get("cc/read") && store.scan("cc/read").size() == 1);
        const TxnResult result = store.txn({Op::get("cc/none"), Op::get("cc/read")});
        MUST(!result.items.at(0) && result.items.at(1)->version != 0);
        MUST_THROW(CompareFailed, store.txn({Op::if_absent("cc/read")}));
    }
    MUST(store.txn({Op::erase("cc/read")}).index == index + 1);
}

// The changes also exceed the window of the watch.
void test_scan_and_watch_of_several_pages(const Store& store) {
    KeyWatch watch = store.watch("cc/large/");
    const std::string value(700'000, 'x');
    for (char key = 'a'; key < 'f'; ++key) store.put(std::string("cc/large/") + key, value);
    MUST(store.scan("cc/large/").size() == 5);
    const Scan part = store.scan("cc/large/", {.start_after = "cc/large/a", .limit = 3});
    MUST(part.size() == 3 && part.back().key == "cc/large/d" && part.back().value == value);
    for (const Item& item : store.scan("cc/large/"))
        MUST(watch.next(30s).value().version == item.version);
}

void test_watch_reports_only_changes(const Store& store) {
    store.put("cc/w/old", "1");
    const Scan items = store.scan("cc/w/");
    MUST_THROW(CompareFailed, store.put("cc/w/old", "loser", {.if_version = 0}));
    store.put("cc/other", "1");
    {
        const Lock lock = store.lock("cc-watched");
        store.txn({Op::put("cc/w/a", "1", lock), Op::erase("cc/w/old"), Op::put("cc/other", "2")});
    }
    KeyWatch watch = store.watch("cc/w/", items.position);
    MUST(describe_next(watch) == "cc/w/a=1,");
    KeyWatch resumed = Store().watch("cc/w/", watch.position());
    for (KeyWatch* each : {&watch, &resumed}) {
        MUST(describe_next(*each) == "cc/w/old deleted");
        MUST(describe_next(*each) == "cc/w/a deleted with its lock");
        MUST(!each->next(0ms));
    }
    std::thread closer([&watch] { watch.close(); });
    for ([[maybe_unused]] const Change& change : watch) MUST(false);
    closer.join();
    MUST_THROW(LibraryError, store.watch("cc/w/", ""));
}

void test_lock_passes_to_waiter(const Store& store, const Store& other) {
    Lock first = store.lock("cc", {.ttl = 600s, .holder = "one"});
    MUST(first && first.valid_for() > 0ms && first.valid_for() <= 300s);
    MUST_THROW(LockTaken, store.lock("cc", {.timeout = 0ms}));
    MUST_THROW(LockTaken, store.lock("cc", {.timeout = 10ms}));
    MUST_THROW(LockTaken, other.lock("cc", {.timeout = 0ms}));
    MUST_THROW(Error, other.lock("cc", {.timeout = 100ms, .ttl = 600s}));
    MUST_THROW(LockLost, other.txn({Op::put("cc/k", "of another store", first)}));
    uint64_t next_number = 0;
    std::thread next([&] { next_number = other.lock("cc", {.holder = "other"}).fencing_number(); });
    for (std::vector<LockInfo> users; users.size() != 2 || users[1].holder != "other";)
        users = store.list_locks("cc");
    store.put("cc/k", "v", {.if_held = &first});
    const Op late_condition = Op::if_held(first);
    MUST(first.release() && !first);
    next.join();
    MUST(next_number > first.fencing_number() && store.list_locks("cc").empty());
    MUST_THROW(LockLost, store.txn({late_condition, Op::erase("cc/k")}));
    MUST_THROW(LockLost, store.erase("cc/k", {.if_held = &first}));
    MUST(store.get("cc/k"));
}

// The holder makes no call to the library for longer than the TTL, and its Store no longer exists.
void test_lock_is_renewed_while_its_holder_blocks(const Store& other) {
    const Lock lock = Store().lock("cc", {.ttl = 4s});
    MUST_THROW(LockTaken, other.lock("cc", {.timeout = 5s}));
    MUST(lock.is_held());
}

// The program's other threads are excluded until the holder has noticed the loss.
void test_loss_is_reported(const Store& store) {
    Lock lock = store.lock("cc");
    MUST(!lock.wait_lost(0ms));
    MUST(std::system("assentctl lock --release cc --force") == 0);
    lock.wait_lost();
    MUST(lock.valid_for() == 0ms);
    MUST_THROW(LockTaken, store.lock("cc", {.timeout = 0ms}));
    MUST_THROW(LockLost, lock.release());
    MUST(store.lock("cc").fencing_number() > lock.fencing_number());
}

void test_threads_share_a_store(const Store& store) {
    KeyWatch watch = store.watch("cc/count");
    std::thread watcher([&watch] {
        for (int count = 1; count <= 20; ++count)
            MUST(watch.next(30s).value().value == std::to_string(count));
    });
    run_in_threads(4, [&store] {
        for (int i = 0; i < 5; ++i) {
            const Lock lock = store.lock("cc");
            const std::optional<Item> count = store.get("cc/count");
            store.put("cc/count", std::to_string(count ? std::stoi(count->value) + 1 : 1));
        }
    });
    watcher.join();
}

void test_unusable_group_is_reported() {
    const Store absent({.address = "/no/daemon/is/here", .timeout = 20ms});
    MUST_THROW(NotDone, absent.put("key", "value"));
    // LockTaken would tell the caller that another client is doing the job.
    MUST_THROW(NotDone, absent.lock("cc", {.timeout = 0ms}));
    MUST_THROW(LibraryError, Store({.group = "unknown"}).lock("cc"));
    MUST_THROW(std::invalid_argument, absent.lock(std::string("a\0b", 3)));
}

}  // namespace

int main() {
    const Store store({.timeout = 30s}), other({.timeout = 30s});
    test_versions_and_conditions(store);
    test_operations_own_their_data(store);
    test_reads_add_no_entries(store);
    test_scan_and_watch_of_several_pages(store);
    test_watch_reports_only_changes(store);
    test_lock_passes_to_waiter(store, other);
    test_lock_is_renewed_while_its_holder_blocks(other);
    test_loss_is_reported(store);
    test_threads_share_a_store(store);
    test_unusable_group_is_reported();
    // The destructor runs after those of the thread's objects, such as its last error.
    static const Lock lock = store.lock("cc-static");
}
