// The client of the built-in key-value store, with transactions, watches and locks.
//
//     assent::Store store;
//     store.put("color", "blue");
//     const std::optional<assent::Item> item = store.get("color");
//     store.put("color", "red", {.if_version = item->version});  // throws if it has changed
//     const assent::Lock lock = store.lock("nightly");           // renewed until it is destroyed
//     store.put("last-run", "today", {.if_held = &lock});
//     for (const assent::Change& change : store.watch("jobs/")) handle(change);
//
// All objects own their data, and all methods of Store, Lock and KeyWatch are thread-safe. Every
// failure throws a class from `<assent/errors.hpp>`. doc/how-to/use-the-store.md is the guide.
#ifndef ASSENT_STORE_HPP
#define ASSENT_STORE_HPP

#include <algorithm>
#include <assent/detail/handle.hpp>
#include <assent/errors.hpp>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <iterator>
#include <memory>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace assent {

// A key with its value.
struct Item {
    std::string key;
    std::string value;
    // A number that changes with each write to the key, and is never 0.
    uint64_t version = 0;
};

// The keys with one prefix, in byte order and from one state of the store.
struct Scan : std::vector<Item> {
    // Pass this to Store::watch() to receive exactly the changes after the scan.
    std::string position;
};

// A put or a deletion that has taken effect.
struct Change {
    std::string key;
    // Empty if the key was deleted.
    std::optional<std::string> value;
    // The version of the value, or 0 if the key was deleted.
    uint64_t version = 0;
    // The index of the write in the ledger.
    uint64_t index = 0;
    // The key was deleted because its lock or lease ended.
    bool has_expired = false;
    // The next change belongs to the same transaction, or to the end of the same lock.
    bool has_more = false;
    // Pass this to Store::watch() to resume with the next change, in any process and on any node.
    std::string position;
};

// The result of a transaction whose conditions have held.
struct TxnResult {
    // The index of the write in the ledger, or that of the state that was read.
    uint64_t index = 0;
    // For each get, the key as it was before the transaction, or nothing if it did not exist.
    std::vector<std::optional<Item>> items;
};

// A client that holds a lock or is waiting for it.
struct LockInfo {
    std::string name;
    std::string holder;
    // 0 if the client is waiting.
    uint64_t fencing_number = 0;
    // When the client acquired the lock or began to wait, in milliseconds since 1970.
    uint64_t since_ms = 0;
    // The client's node, or 0 if it is connected over TCP.
    uint32_t node = 0;
};

// The options of a Store.
struct StoreOptions {
    // One or more daemon addresses, by default the local one. See assent_model_initialize(3).
    std::string address{};
    std::string group = "kv";
    // The key file for TCP addresses.
    std::string key_file{};
    // The time limit of each request.
    std::chrono::milliseconds timeout{5000};
};

// The options of Store::lock().
struct LockOptions {
    // How long to wait while the lock is in use. By default, there is no limit.
    std::optional<std::chrono::milliseconds> timeout{};
    // The lock passes to the next client when it has not been renewed for this long, and counts as
    // lost after half of that time. The range is from one second to one week.
    std::chrono::milliseconds ttl{10'000};
    // A description for operators. The default names the program, the process and the host.
    std::string holder{};
    // Which events end the lock if it is not released. See assent_locks(7).
    assent_ends_with_t ends_with = ASSENT_ENDS_WITH_PROCESS;
};

// The options of Store::scan().
struct ScanOptions {
    // Only the keys that sort after this one are read.
    std::string start_after{};
    // The maximum number of keys, or 0 for no limit.
    uint32_t limit = 0;
};

namespace detail {

using SharedHandle = std::shared_ptr<const OwnedHandle>;

[[noreturn]] inline void throw_store_error(cs_error_t error, const std::string& reason,
                                           int exit_code = 1,
                                           assent_cause_t cause = ASSENT_CAUSE_NONE) {
    if (error == CS_ERR_TRY_AGAIN) throw NotDone(reason, 75);
    if (error == CS_ERR_TIMEOUT || error == CS_ERR_FAILED_OPERATION)
        throw NotDone(reason, exit_code, cause);
    throw LibraryError(error, reason, exit_code, cause);
}

inline void check_store_call(cs_error_t error) {
    if (error != CS_OK) throw_store_error(error, assent_error_detail());
}

// Converts a duration for the C interface. A negative one counts as 0.
inline uint32_t to_wait_ms(std::chrono::milliseconds duration) {
    return uint32_t(std::clamp<int64_t>(duration.count(), 0, UINT32_MAX));
}

// The C interface would cut off such a string, or replace such a duration by its default.
inline const char* require_text(const std::string& text) {
    if (text.find('\0') != std::string::npos)
        throw std::invalid_argument("a name or an option must not contain a null byte");
    return text.c_str();
}
inline uint32_t require_positive_ms(std::chrono::milliseconds duration) {
    if (duration.count() <= 0) throw std::invalid_argument("a timeout or TTL must be positive");
    return to_wait_ms(duration);
}

}  // namespace detail

// An acquired lock. A thread of the library renews it until it is released or destroyed, so the
// holder may block. It may outlive its Store. A lock that is lost remains lost.
class [[nodiscard]] Lock {
  public:
    Lock(Lock&& other) noexcept
        : handle_(other.handle_), name_(std::move(other.name_)), id_(other.id_.exchange(0)),
          fencing_number_(other.fencing_number_) {}
    Lock& operator=(Lock&&) = delete;
    // Releases the lock, but cannot report that it had been lost. Call release() to learn that.
    ~Lock() { unlock(is_held()); }

    // Returns a number that is greater than that of every earlier holder. Pass it to each resource
    // outside the store, and let the resource reject lower numbers than the highest it has seen.
    uint64_t fencing_number() const { return fencing_number_; }
    // Returns how long the lock is guaranteed to remain held, or 0 if it is not held.
    [[nodiscard]] std::chrono::milliseconds valid_for() const noexcept {
        return std::chrono::milliseconds(get_state(0).valid_for_ms);
    }
    // Returns whether the lock is neither lost nor released.
    [[nodiscard]] bool is_held() const noexcept { return get_state(0).stage == ASSENT_LOCK_HELD; }
    explicit operator bool() const noexcept { return is_held(); }
    // Throws LockLost unless the lock is held.
    void require_held() const {
        const assent_lock_state_t state = get_state(0);
        if (state.stage != ASSENT_LOCK_HELD)
            throw LockLost("the lock '" + name_ + "' is no longer held: " + state.reason);
    }
    // Waits until the lock is lost or released, and returns true. Returns false after `timeout`.
    [[nodiscard]] bool wait_lost(std::chrono::milliseconds timeout) const noexcept {
        return get_state(detail::to_wait_ms(timeout)).stage != ASSENT_LOCK_HELD;
    }
    // Waits until the lock is lost or released.
    void wait_lost() const noexcept {
        while (!wait_lost(std::chrono::hours(1))) continue;
    }
    // Releases the lock, and throws LockLost if it was no longer held. Returns false if the group
    // has not confirmed the release in time. The library then retries while the store is open.
    bool release() {
        try {
            require_held();
        } catch (const LockLost&) {
            unlock(false);
            throw;
        }
        return unlock(true);
    }

  private:
    friend class Store;
    friend class Op;
    Lock(detail::SharedHandle handle, std::string name)
        : handle_(std::move(handle)), name_(std::move(name)) {}

    assent_lock_state_t get_state(uint32_t wait_ms) const noexcept {
        assent_lock_state_t state{};
        state.size = sizeof state;
        if (assent_lock_check_wait(handle_->get(), id_, ASSENT_LOCK_HELD, wait_ms, &state) !=
            CS_OK) {
            state.stage = ASSENT_LOCK_ENDED;
            state.reason = assent_error_detail();
        }
        return state;
    }
    // After a loss, the group is probably unavailable, so the caller does not wait for it.
    bool unlock(bool should_wait) noexcept {
        const uint64_t id = id_.exchange(0);
        return id &&
               (should_wait ? assent_unlock_wait(handle_->get(), id, 0)
                            : assent_unlock(handle_->get(), id, 0, nullptr, nullptr)) == CS_OK;
    }

    const detail::SharedHandle handle_;
    std::string name_;
    std::atomic<uint64_t> id_{0};
    uint64_t fencing_number_ = 0;
};

// A condition or an action for Store::txn(). Conditions and gets see the state before the
// transaction.
class [[nodiscard]] Op {
  public:
    // Requires that the key has this value.
    static Op if_value(std::string key, std::string value) {
        return Op(ASSENT_IF_VALUE, std::move(key), std::move(value));
    }
    // Requires that the key has this version. Version 0 requires that the key does not exist.
    static Op if_version(std::string key, uint64_t version) {
        return Op(ASSENT_IF_VERSION, std::move(key), {}, version);
    }
    // Requires that the key does not exist.
    static Op if_absent(std::string key) { return Op(ASSENT_IF_ABSENT, std::move(key)); }
    // Requires that the lock is still held. Throws LockLost if it is already known to be lost.
    static Op if_held(const Lock& lock) {
        lock.require_held();
        return Op(ASSENT_IF_HELD, lock.name_, {}, lock.fencing_number_);
    }
    // Reads the key into TxnResult::items.
    static Op get(std::string key) { return Op(ASSENT_GET, std::move(key)); }
    // Sets the key.
    static Op put(std::string key, std::string value) {
        return Op(ASSENT_PUT, std::move(key), std::move(value));
    }
    // Sets the key, which is deleted when `attach_to` ends. That lock must belong to the same
    // Store. Throws LockLost if it is already known to be lost.
    static Op put(std::string key, std::string value, const Lock& attach_to) {
        const uint64_t id = attach_to.id_;
        attach_to.require_held();
        return Op(ASSENT_PUT, std::move(key), std::move(value), id);
    }
    // Deletes the key, if it exists.
    static Op erase(std::string key) { return Op(ASSENT_DELETE, std::move(key)); }

  private:
    friend class Store;
    Op(assent_op_kind_t kind, std::string key, std::string value = {}, uint64_t number = 0)
        : kind_(kind), key_(std::move(key)), value_(std::move(value)), number_(number) {}

    assent_op_kind_t kind_;
    std::string key_;
    std::string value_;
    uint64_t number_;
};

// The conditions of Store::put() and Store::erase().
struct Conditions {
    // The key must have this version. Version 0 requires that the key does not exist.
    std::optional<uint64_t> if_version{};
    // This lock must still be held.
    const Lock* if_held = nullptr;
};

// The changes of the keys with one prefix, each once and in order, also across failovers. Use it in
// a range-based `for`, which ends after close(). It may outlive its Store.
class [[nodiscard]] KeyWatch {
  public:
    // The iterator for a range-based `for` loop.
    class Iterator {
      public:
        using iterator_category = std::input_iterator_tag;
        using value_type = Change;
        using difference_type = std::ptrdiff_t;
        using pointer = const Change*;
        using reference = const Change&;

        const Change& operator*() const { return change_.value(); }
        const Change* operator->() const { return &change_.value(); }
        Iterator& operator++() {
            change_ = watch_->next();
            return *this;
        }
        bool operator==(const Iterator& other) const { return !change_ == !other.change_; }
        bool operator!=(const Iterator& other) const { return !(*this == other); }

      private:
        friend class KeyWatch;
        KeyWatch* watch_ = nullptr;
        std::optional<Change> change_;
    };

    KeyWatch(KeyWatch&& other) noexcept
        : handle_(other.handle_), id_(other.id_.exchange(0)),
          position_(std::move(other.position_)) {}
    KeyWatch& operator=(KeyWatch&&) = delete;
    ~KeyWatch() { close(); }

    // Waits for the next change. Returns nothing after `timeout` or close(). Throws PositionLost,
    // or LibraryError if the watch has ended for another reason.
    [[nodiscard]] std::optional<Change> next(std::chrono::milliseconds timeout) {
        assent_change_t taken{};
        taken.size = sizeof taken;
        const cs_error_t error =
            assent_change_take(handle_->get(), id_, detail::to_wait_ms(timeout), &taken);
        if (error == CS_ERR_BAD_HANDLE && !id_) return std::nullopt;
        if (error == CS_ERR_NOT_EXIST) throw PositionLost(assent_error_detail());
        if (error != CS_OK && error != CS_ERR_TRY_AGAIN)
            throw LibraryError(error, assent_error_detail(), taken.exit_code ? taken.exit_code : 1);
        const std::lock_guard<std::mutex> guard(mutex_);
        position_ = taken.position;
        if (error != CS_OK) return std::nullopt;
        Change change{std::string(detail::view_bytes(taken.item.key, taken.item.key_length)),
                      std::nullopt,
                      taken.item.version,
                      taken.index,
                      taken.has_expired != 0,
                      taken.has_more != 0,
                      position_};
        if (taken.item.value)
            change.value = detail::view_bytes(taken.item.value, taken.item.value_length);
        return change;
    }
    // Like next(timeout), but without a time limit.
    [[nodiscard]] std::optional<Change> next() {
        std::optional<Change> change;
        while (!change && id_) change = next(std::chrono::hours(1));
        return change;
    }
    // Returns the position after the last call to next(). It also advances while only other keys
    // change, so a program that saves it should do so periodically.
    [[nodiscard]] std::string position() const {
        const std::lock_guard<std::mutex> guard(mutex_);
        return position_;
    }
    // Ends the watch, and the calls to next() in other threads.
    void close() noexcept { (void)assent_unwatch(handle_->get(), id_.exchange(0)); }

    // Waits for the next change, like next().
    Iterator begin() {
        Iterator iterator;
        iterator.watch_ = this;
        return ++iterator;
    }
    Iterator end() { return {}; }

  private:
    friend class Store;
    KeyWatch(detail::SharedHandle handle, const std::string& prefix, std::string position)
        : handle_(std::move(handle)), position_(std::move(position)) {
        uint64_t id = 0;
        detail::check_store_call(assent_watch_keys(handle_->get(), prefix.data(), prefix.size(),
                                                   detail::require_text(position_), nullptr,
                                                   nullptr, &id));
        id_ = id;
    }

    const detail::SharedHandle handle_;
    std::atomic<uint64_t> id_{0};
    mutable std::mutex mutex_;
    std::string position_;
};

// A client of the key-value store. It connects and reconnects as needed, and performs each write at
// most once. Reads are linearizable. Keys have 1 to 4096 bytes, and keys and values may contain any
// bytes. Copies share one connection. A child of fork() must open its own Store.
//
// A request throws NotDone if it had no effect and a retry may succeed, OutcomeUnknown if a write
// may or may not have taken effect, and LibraryError if it is invalid or not permitted.
class Store {
  public:
    // Opens a client without waiting for the daemon.
    explicit Store(const StoreOptions& options = {}) : handle_(open(options)) {}
    // There is no move constructor, so that no Store is ever empty.
    Store(const Store&) = default;
    Store& operator=(const Store&) = default;

    // Returns the key's value and version, or nothing if the key does not exist.
    [[nodiscard]] std::optional<Item> get(std::string key) const {
        return std::move(txn({Op::get(std::move(key))}).items.at(0));
    }
    // Sets a key. Throws CompareFailed or LockLost if a condition does not hold.
    void put(const std::string& key, std::string value, const Conditions& conditions = {}) const {
        write(key, Op::put(key, std::move(value)), conditions);
    }
    // Deletes a key, if it exists. Throws CompareFailed or LockLost if a condition does not hold.
    void erase(const std::string& key, const Conditions& conditions = {}) const {
        write(key, Op::erase(key), conditions);
    }

    // Performs 1 to 128 operations atomically. If a condition does not hold, changes nothing and
    // throws CompareFailed or LockLost. A transaction without a put or an erase is a read.
    TxnResult txn(const std::vector<Op>& ops) const {
        std::vector<assent_op_t> views;
        for (const Op& op : ops)
            views.push_back({op.kind_, op.key_.data(), op.key_.size(), op.value_.data(),
                             op.value_.size(), op.number_});
        const OwnedReply reply = call([&](assent_reply_t** out) {
            return assent_txn_wait(handle_->get(), views.data(), views.size(), 0, out);
        });
        TxnResult result{reply->index, {}};
        const auto add = [](const assent_item_t* item, void* output) {
            auto& added = static_cast<TxnResult*>(output)->items.emplace_back();
            if (item->value) added = copy_item(*item);
        };
        detail::check_store_call(assent_txn_each(reply.get(), add, &result));
        return result;
    }

    // Returns the keys that start with `prefix`, up to 256 MiB. See assent_scan(3).
    [[nodiscard]] Scan scan(const std::string& prefix, const ScanOptions& options = {}) const {
        const assent_range_t range{sizeof range,
                                   options.limit,
                                   prefix.data(),
                                   prefix.size(),
                                   options.start_after.data(),
                                   options.start_after.size()};
        const OwnedReply reply = call(
            [&](assent_reply_t** out) { return assent_scan_wait(handle_->get(), &range, 0, out); });
        Scan result;
        char position[ASSENT_POSITION_SIZE];
        const auto add = [](const assent_item_t* item, void* output) {
            static_cast<Scan*>(output)->push_back(copy_item(*item));
        };
        detail::check_store_call(assent_scan_each(reply.get(), add, &result, position));
        result.position = position;
        return result;
    }

    // Follows the keys that start with `prefix`, beginning with the first change after this call.
    KeyWatch watch(const std::string& prefix) const {
        return watch(prefix, scan(prefix, {"", 1}).position);
    }
    // Follows those keys from the position of a Scan, a Change or a KeyWatch. A Store can have 64
    // watches.
    KeyWatch watch(const std::string& prefix, std::string after) const {
        return KeyWatch(handle_, prefix, std::move(after));
    }

    // Waits until the lock `name` is granted. Clients receive it in the order of their requests.
    // Other threads are excluded like other processes, and the lock is not recursive. After
    // `options.timeout`, which may be 0, throws LockTaken if the lock is in use, and NotDone if the
    // group is unavailable.
    Lock lock(std::string name, const LockOptions& options = {}) const {
        Lock lock(handle_, std::move(name));
        assent_lock_options_t terms{};
        terms.size = sizeof terms;
        terms.name = detail::require_text(lock.name_);
        terms.holder = detail::require_text(options.holder);
        terms.ends_with = options.ends_with;
        terms.ttl_ms = detail::require_positive_ms(options.ttl);
        if (options.timeout) terms.timeout_ms = detail::to_wait_ms(*options.timeout);
        if (options.timeout && !terms.timeout_ms) terms.flags = ASSENT_LOCK_NO_WAIT;
        uint64_t id = 0;
        detail::check_store_call(assent_lock(handle_->get(), &terms, nullptr, nullptr, &id));
        lock.id_ = id;
        assent_lock_state_t state{};
        state.size = sizeof state;
        while (state.stage == ASSENT_LOCK_WAITING)
            detail::check_store_call(
                assent_lock_check_wait(handle_->get(), id, state.stage, UINT32_MAX, &state));
        lock.fencing_number_ = state.fencing_number;
        if (state.stage == ASSENT_LOCK_HELD) return lock;
        const std::string reason = "cannot acquire the lock '" + lock.name_ + "': " + state.reason;
        if (state.error == CS_ERR_EXIST) throw LockTaken(reason);
        if (state.error == CS_ERR_FAILED_OPERATION) throw LockLost(reason);
        detail::throw_store_error(state.error, reason, state.exit_code);
    }

    // Returns the holders and waiters of the locks that start with `prefix`, sorted by name, with
    // each holder before its waiters. Throws LibraryError if there are more than 2000.
    [[nodiscard]] std::vector<LockInfo> list_locks(const std::string& prefix = {}) const {
        const OwnedReply reply = call([&](assent_reply_t** out) {
            return assent_locks_wait(handle_->get(), detail::require_text(prefix), 0, out);
        });
        std::vector<LockInfo> locks;
        const auto add = [](const assent_lock_info_t* info, void* output) {
            static_cast<std::vector<LockInfo>*>(output)->push_back(
                {info->name, info->holder, info->fencing_number, info->since_ms, info->node});
        };
        detail::check_store_call(assent_locks_each(reply.get(), add, &locks));
        return locks;
    }

  private:
    using OwnedReply = std::unique_ptr<assent_reply_t, void (*)(assent_reply_t*)>;

    static detail::SharedHandle open(const StoreOptions& options) {
        assent_model_v1_data_t model{};
        model.address = detail::require_text(options.address);
        model.group = detail::require_text(options.group);
        model.key_file = detail::require_text(options.key_file);
        model.timeout_ms = detail::require_positive_ms(options.timeout);
        return std::make_shared<detail::OwnedHandle>(model, nullptr, detail::check_store_call);
    }
    static Item copy_item(const assent_item_t& item) {
        return {std::string(detail::view_bytes(item.key, item.key_length)),
                std::string(detail::view_bytes(item.value, item.value_length)), item.version};
    }
    // Returns the reply that the blocking function `request` stores, or throws its error.
    template <typename Request> static OwnedReply call(const Request& request) {
        assent_reply_t* raw = nullptr;
        const cs_error_t error = request(&raw);
        OwnedReply reply(raw, assent_reply_free);
        if (error == CS_OK) return reply;
        if (!reply && error == CS_ERR_NOT_EXIST) throw LockLost(assent_error_detail());
        if (!reply) detail::throw_store_error(error, assent_error_detail());
        if (reply->cause == ASSENT_CAUSE_LEASE_ENDED) throw LockLost(reply->reason);
        if (error == CS_ERR_EXIST) throw CompareFailed(reply->reason);
        // Without the result of a confirmed transaction, it is unknown whether its conditions held.
        if (reply->outcome == ASSENT_UNKNOWN || reply->outcome == ASSENT_CONFIRMED)
            throw OutcomeUnknown(reply->reason, 112, reply->cause);
        detail::throw_store_error(error, reply->reason, reply->exit_code, reply->cause);
    }
    void write(const std::string& key, Op action, const Conditions& conditions) const {
        std::vector<Op> ops;
        if (conditions.if_held) ops.push_back(Op::if_held(*conditions.if_held));
        if (conditions.if_version) ops.push_back(Op::if_version(key, *conditions.if_version));
        ops.push_back(std::move(action));
        txn(ops);
    }

    detail::SharedHandle handle_;
};

}  // namespace assent

#endif
