// Replicated state machines in C++20.
//
// You write an ordinary class. A Replica on each node keeps one object of that class, and a Client
// calls its methods from any process:
//
//     struct Counter {
//         int64_t value = 0;
//         ASSENT_FIELDS(value)
//
//         int64_t add(int64_t amount) { return value += amount; }  // a command
//         int64_t get() const { return value; }                    // a query
//
//         static void describe(assent::Methods<Counter>& methods) {
//             methods.add("add", &Counter::add, "amount");
//             methods.add("get", &Counter::get);
//         }
//     };
//
//     assent::Replica<Counter>({.group = "counter", .directory = "data"}).run_until_signal();
//     int64_t sum = assent::Client<Counter>("counter").call(&Counter::add, 5);
//
// A command runs on every replica, so its effect must depend only on the fields, the arguments and
// the Context. `<assent/testing.hpp>` checks this. The class must be default-constructible.
//
// Each later version is a class of its own, which declares the next number as `static constexpr
// uint32_t version`, and `using Previous = ...`. Only the class of the group's version runs.
//
// `<assent/errors.hpp>` lists the exceptions, and doc/reference/cpp-state-machine.md is the manual.
#ifndef ASSENT_MACHINE_HPP
#define ASSENT_MACHINE_HPP

#if __cplusplus < 202002L
#error "<assent/machine.hpp> requires C++20. Compile with -std=c++20."
#endif

#include <assent/acks.hpp>
#include <assent/detail/carry.hpp>
#include <assent/detail/description.hpp>
#include <assent/errors.hpp>

#include <chrono>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>
#include <vector>

// ASSENT_FIELDS(...) lists the data members that make up the value of a class: the state of a state
// machine, or a struct that is used in a field, an argument or a result. Write it inside the class.
// The names are stored in checkpoints, so changing the list needs a new version.
#ifdef ASSENT_DOXYGEN
#define ASSENT_FIELDS(...)
#endif

namespace assent {

// ---- Writing a state machine

// A wall-clock time with a resolution of one microsecond.
using Time = std::chrono::sys_time<std::chrono::microseconds>;

// Binary data, which Python receives as `bytes`.
using Bytes = std::vector<std::byte>;

// To use a type that cannot have ASSENT_FIELDS, specialize Converter before the type's first use:
//
//     template <> struct assent::Converter<Address> {
//         static constexpr const char* format = "ipv4";   // optional: the meaning of the value
//         static std::string encode(const Address&);      // may return any supported type
//         static Address decode(const std::string&);      // throws if the value is invalid
//     };
//
// An argument or a result of an enum type must be one of its enumerators. The library finds those
// from -16 to 255 and the powers of two. If an enum has others, list all of them:
//
//     template <> struct assent::Converter<Status> {
//         static constexpr Status values[] = {Status::kOk, Status::kNotFound};
//     };
#ifdef ASSENT_DOXYGEN
template <typename T> struct Converter {};
#endif

// A replica, or a client that has called Client::join().
struct Member {
    // The value of Context::sender() in the member's commands, and of Client::id().
    uint64_t id = 0;
    // The corosync ID of the node through which the member joined.
    uint32_t node = 0;
    bool is_replica = false;
    ASSENT_FIELDS(id, node, is_replica)

    bool operator==(const Member&) const = default;
};

// A random number generator (SplitMix64) whose results are equal on all platforms. It is not
// suitable for secrets. Prefer between() to the distributions of `<random>` and to std::shuffle,
// because their results differ between versions of the standard library.
class Random {
  public:
    using result_type = uint64_t;

    explicit Random(uint64_t seed) : state_(seed) {}

    static constexpr uint64_t min() { return 0; }
    static constexpr uint64_t max() { return UINT64_MAX; }
    uint64_t operator()();
    // Returns a uniformly distributed number from `low` to `high`, inclusive. Throws
    // std::invalid_argument if `low` is greater than `high`.
    int64_t between(int64_t low, int64_t high);

  private:
    uint64_t state_;
};

// The values that are equal on all replicas while a method runs. To receive them, declare
// `Context&` as the first parameter of a command, or `const Context&` as that of a query. Callers
// do not pass this parameter. The context is valid until the method returns.
class Context {
  public:
    // @private
    Context(const assent_context_t& values, const detail::Description& description,
            detail::TopicLog* topic_log)
        : values_(values), description_(description), topic_log_(topic_log), random_(values.seed) {}
    Context(const Context&) = delete;

    // Returns the master's time, which decreases only if a clock is corrected by more than a
    // minute. Throws std::logic_error in a query; let a timer perform any expiry.
    Time now() const;
    // Returns the ID of the calling client, or 0 in a timer.
    uint64_t sender() const { return read_caller(ASSENT_SAME_CLIENT).sender; }
    // Returns the authenticated caller: "user:NAME" on the local socket, "key:ID" over TCP, or ""
    // in a timer, an event or an upgrade. The gateway appends a colon and the name of its user.
    std::string_view principal() const { return read_caller(ASSENT_SAME_PRINCIPAL).principal; }
    // Returns the node through which the sender is connected, or 0 in a timer or a query.
    uint32_t sender_node() const { return values_.sender_node; }
    // Returns the process ID that the sender or the subject of an event has reported, or 0.
    uint32_t sender_pid() const { return values_.sender_pid; }
    // In an event handler, returns why the member has joined or left.
    assent_member_reason_t reason() const { return values_.reason; }
    // Returns whether the sender has joined, so that an event will report its departure.
    bool is_sender_member() const { return read_caller(ASSENT_SAME_CLIENT).is_sender_member != 0; }
    // Returns the current members, sorted by ID.
    std::vector<Member> members() const;
    // Returns the index of the write in the ledger. Several commands may share one write.
    uint64_t index() const { return values_.index; }
    // Returns a number that differs for each call. It is not suitable for secrets.
    uint64_t seed() const { return read_caller(ASSENT_SAME_CLIENT).seed; }
    // Returns a generator that starts from seed(), and is equal on all replicas.
    Random& random() { return random_; }

    // Runs the command `method` once on all replicas after `delay`, and replaces any earlier timer
    // called `name`. Timers are part of the replicated state. A negative delay counts as 0. Throws
    // std::invalid_argument if `method` is not a command of the group's current version.
    template <typename Rep, typename Period, detail::Method M, typename... Arguments>
    void set_timer(std::string_view name, std::chrono::duration<Rep, Period> delay, M method,
                   const Arguments&... arguments);
    // Like set_timer(), but runs the command every `period` (at least 1 ms) until the timer is
    // cancelled or replaced, even if the command throws. Missed runs are combined into one.
    template <typename Rep, typename Period, detail::Method M, typename... Arguments>
    void set_periodic_timer(std::string_view name, std::chrono::duration<Rep, Period> period,
                            M method, const Arguments&... arguments);
    // Cancels a timer, and returns whether it was set.
    bool cancel_timer(std::string_view name);
    // Returns whether a timer is set. A timer that runs once is removed before its command starts.
    bool has_timer(std::string_view name) const {
        return assent_timer_exists(&values_, name.data(), name.size()) != 0;
    }

    // Makes a watch repeat this query only after a command has passed one of the query's topics to
    // notify(). A query without topics is repeated after every command.
    void depends_on(std::string_view topic) const;
    // Repeats the watches whose queries depend on `topic`, after this command.
    void notify(std::string_view topic);

  private:
    template <typename M, typename... Arguments>
    void schedule(decltype(&assent_timer_set) set, std::string_view name, uint64_t delay_us,
                  M method, const Arguments&... arguments);
    // Returns the values, and keeps the watches outside `scope` from sharing the query's result.
    const assent_context_t& read_caller(assent_caller_scope_t scope) const {
        assent_caller_depend(&values_, scope);
        return values_;
    }

    const assent_context_t& values_;
    const detail::Description& description_;
    detail::TopicLog* topic_log_;
    Random random_;
};

// The settings of one method, as returned by Methods::add().
template <detail::Method M> class MethodSettings {
  public:
    // @private
    explicit MethodSettings(detail::MethodEntry& entry) : entry_(entry) {}

    // Describes the method in the OpenAPI document of assent-gateway(8).
    MethodSettings doc(std::string text);
    // Hides the command from clients, so that only timers can call it.
    MethodSettings internal();
    // Lets the command run while other commands are refused because the ledgers' disks are nearly
    // full. Use it only for small commands that renew leases or free space.
    MethodSettings use_disk_reserve();

  private:
    detail::MethodEntry& entry_;
};

// The settings of one refusal, as returned by Methods::add_refusal().
class RefusalSettings {
  public:
    // @private
    explicit RefusalSettings(detail::SchemaNode& node) : node_(node) {}

    // Makes assent-gateway(8) respond with `code` instead of 409. A replica does not start unless
    // the code is from 400 to 499, and is none of 401, 407, 408 and 421.
    RefusalSettings http_status(unsigned code) {
        return RefusalSettings(node_.set("http_status", code));
    }
    // Describes the refusal in the OpenAPI document.
    RefusalSettings doc(std::string_view text) {
        return RefusalSettings(node_.set_text("doc", text));
    }

  private:
    detail::SchemaNode& node_;
};

// The argument of `static void T::describe(Methods<T>&)`, which runs once per process.
template <typename T> class Methods {
  public:
    // @private
    explicit Methods(detail::Description& description) : description_(description) {}

    // Makes a method callable under `name` (1 to 64 bytes). A const method is a query, which runs
    // on one replica. Any other method is a command, which runs on all replicas. `parameters` names
    // each parameter except the Context, in order. JSON and other versions use these names.
    template <detail::Method M, typename... Names>
    MethodSettings<M> add(std::string name, M method, const Names&... parameters);

    // Registers everything that the base class Base does, except for its upgrade handler and its
    // discards. Call this function first. A later method or handler replaces the inherited one.
    template <typename Base> void inherit();

    // Makes C++ clients throw R, a class derived from Refused, for refusals with the name that R
    // has. R must be constructible from nothing or from a string. Only the name and the message
    // reach the client.
    template <typename R> RefusalSettings add_refusal();
    // Declares a refusal that has no class, for callers that use HTTP.
    RefusalSettings add_refusal(std::string name);

    // Describes the service, or the struct or enum S, in the OpenAPI document of assent-gateway(8).
    template <typename S = T> void doc(std::string text) {
        description_.type_docs[&detail::type_key<S>] = std::move(text);
    }

    // Registers a handler for the joins of clients, which are ordered with the commands. A
    // handler is a method with the parameters (Member) or (Context&, Member).
    template <detail::Method M> void on_client_joined(M handler) {
        on(ASSENT_CLIENT_JOINED, handler);
    }
    // Like on_client_joined(), but for the departure of a client.
    template <detail::Method M> void on_client_left(M handler) { on(ASSENT_CLIENT_LEFT, handler); }
    // Like on_client_joined(), but for the join of a node's replica.
    template <detail::Method M> void on_node_joined(M handler) { on(ASSENT_NODE_JOINED, handler); }
    // Like on_client_joined(), but for the departure of a node's replica.
    template <detail::Method M> void on_node_left(M handler) { on(ASSENT_NODE_LEFT, handler); }

    // Registers a method that runs after the fields have been loaded from a checkpoint. Use it to
    // rebuild members that are derived from the fields, such as an index. It also runs during a
    // migration. It must not change a field.
    void on_load(void (T::*handler)());

    // Registers a method that prepares a new group, for example by setting a periodic timer. It
    // runs once on all replicas, before any command or query.
    void on_create(void (T::*handler)(Context&));

    // Registers a method with the parameters (const Previous&) or (Context&, const Previous&) that
    // completes the state when the group switches to T. The object has already received the fields
    // that are not discarded. The replicas first try the method in child processes. If it fails
    // there, the group keeps its version and its state.
    template <detail::Method M> void on_upgrade(M handler);
    // Declares that a field of Previous is not carried over, as in `discard("notes")`, or
    // `discard("jobs.notes")` for a field of the structs in the field `jobs`. Within a
    // variant, the path includes the alternative, as in "devices.Disk.notes". A replica refuses to
    // start if any other field would be lost or has another type, or if T has new fields and
    // discards, but no upgrade handler. `discard("on_client_left")` omits that event handler.
    void discard(std::string field) { description_.discards.push_back(std::move(field)); }

  private:
    template <typename M> void on(assent_event_t event, M handler);

    detail::Description& description_;
    std::set<assent_event_t> handled_events_;
};

// ---- Calling a state machine

template <typename T> class Replica;
template <typename T> class Mastership;

// The options of a Client.
struct ClientOptions {
    // One or more daemon addresses, by default the local one. See assent_model_initialize(3).
    std::string address{};
    // The key file for TCP addresses.
    std::string key_file{};
    // The time limit of each call.
    std::chrono::milliseconds timeout{5000};
    // If not 0, commands fail with Fenced unless this is the group's current fencing number.
    uint64_t fencing_number = 0;
    // If set, a command also waits until these replicas have run it. If one of them is missing at
    // the timeout, the command throws NoResult with the exit code 113, although it has run. The
    // client's later commands wait too.
    std::optional<Acks> acks{};
};

// The outcome of an asynchronous call of a method that returns R, or one result of a watch.
template <typename R> class Result {
  public:
    // @private
    Result(const assent_result_t& result, const detail::Description* description);

    // Returns whether the method has returned a value.
    bool ok() const { return !error_; }
    assent_call_status_t status() const { return status_; }
    // Returns the index of the write that carried the command or that the query saw, or 0.
    uint64_t index() const { return index_; }
    // Returns whether the group was restored since the previous result of the watch, so that this
    // result may be older.
    bool is_restored() const { return flags_ & ASSENT_RESULT_RESTORED; }
    // Returns whether this error reports that the watch cannot reach a current replica, so that its
    // previous result may be out of date. The watch continues.
    bool is_contact_lost() const { return flags_ & ASSENT_RESULT_CONTACT_LOST; }
    // Returns whether this is the first result after such an outage. The value may be unchanged.
    bool is_contact_regained() const { return flags_ & ASSENT_RESULT_CONTACT_REGAINED; }
    // Returns whether the watch has ended with this error.
    bool is_final() const { return flags_ & ASSENT_RESULT_FINAL; }
    // Returns the method's result, or throws the Error that a blocking call would have thrown.
    std::add_lvalue_reference_t<const R> value() const&;
    R value() &&;

  private:
    assent_call_status_t status_;
    uint64_t index_;
    uint32_t flags_;
    std::conditional_t<std::is_void_v<R>, bool, R> value_{};
    std::exception_ptr error_;
};

// Keeps a watch running until it is destroyed or cancelled. It may outlive its client.
class [[nodiscard]] Watch {
  public:
    Watch() = default;
    // @private
    explicit Watch(std::function<void()> cancel) : cancel_(std::move(cancel)) {}
    Watch(Watch&& other) noexcept { cancel_.swap(other.cancel_); }
    Watch& operator=(Watch other) noexcept {
        cancel_.swap(other.cancel_);
        return *this;
    }
    ~Watch() { cancel(); }

    // Ends the watch. No callback starts afterwards, but one may be running in another thread.
    void cancel() {
        if (const auto function = std::exchange(cancel_, nullptr)) function();
    }

  private:
    std::function<void()> cancel_;
};

// A client of the state machine T. It connects and reconnects as needed, and runs each command at
// most once. Any thread may use it, but only one at a time may call dispatch() or wait(). The
// methods of a state machine must not use a client, and its own callbacks must not destroy it.
// In a child of fork(), the client reconnects with a new ID, and without the parent's membership,
// watches and outstanding calls. A client of a Replica object throws NotDone there.
//
// Each kind of call names the method either by a pointer, or by a string and the type of its
// result: `call<std::string>("allocate", "alice", 60)`. `Client<>` has only the second form, and
// needs no C++ class, for example because the service is written in Python.
template <typename T = void> class Client {
  public:
    // Opens a client without waiting for the daemon. Throws NotDone if an option is invalid.
    explicit Client(const std::string& group, const ClientOptions& options = {})
        : Client(nullptr, group, options) {}
    // Opens a client of the group of `replica`, which answers local queries without the daemon. If
    // the replica is destroyed before the client, the program is aborted.
    explicit Client(Replica<T>& replica, const ClientOptions& options = {})
        : Client(replica.handle(), "", options) {
        replica_token_ = replica.client_token_;
    }
    Client(Client&&) noexcept = default;
    Client& operator=(Client&&) noexcept = default;

    // Calls a method, waits, and returns its result. Throws a class derived from Error. A query
    // sees every command that had completed when the query started.
    template <detail::MethodOf<T> M, typename... Arguments>
    detail::ResultOf<M> call(M method, const Arguments&... arguments);
    template <typename R = void, typename... Arguments>
    R call(const std::string& method, const Arguments&... arguments);

    // Like call(), but runs a query on the replica of the connected node. That works without a
    // master. The result may be out of date, but it includes this client's completed commands.
    // The call waits while the replica replays its ledger or lacks the group's data.
    template <detail::MethodOf<T> M, typename... Arguments>
    detail::ResultOf<M> call_local(M query, const Arguments&... arguments);
    template <typename R = void, typename... Arguments>
    R call_local(const std::string& query, const Arguments&... arguments);

    // Queues a call. dispatch() sends it and later calls `done` with a Result. Commands run in the
    // order in which they were queued. Throws NotDone if 65536 calls or 64 MiB are outstanding.
    // `done` is never called if the client is destroyed first.
    template <typename Done, detail::MethodOf<T> M, typename... Arguments>
    void call_async(Done done, M method, const Arguments&... arguments);
    template <typename R = void, typename Done, typename... Arguments>
    void call_async(Done done, const std::string& method, const Arguments&... arguments);

    // Like call() and call_async(), but the group runs the command only once for each `key` (1 to
    // 255 bytes) of a principal. A repetition returns the first result, even in another process, so
    // it is safe after OutcomeUnknown. A repetition with other arguments, or by another principal,
    // throws Invalid. By default, the group keeps a key for 24 hours, or for at least 10 minutes if
    // its principal uses many keys.
    template <detail::MethodOf<T> M, typename... Arguments>
    detail::ResultOf<M> call_idempotent(const std::string& key, M command,
                                        const Arguments&... arguments);
    template <typename R = void, typename... Arguments>
    R call_idempotent(const std::string& key, const std::string& command,
                      const Arguments&... arguments);
    template <typename Done, detail::MethodOf<T> M, typename... Arguments>
    void call_idempotent_async(const std::string& key, Done done, M command,
                               const Arguments&... arguments);

    // Makes dispatch() call `changed` with the Result of a query: first with the current one, and
    // then after each change. A slow receiver misses intermediate results, but never the latest.
    // A result that changes and changes back can go unnoticed, so a worker must use wait_until().
    // The watch continues through failovers. Throws NotDone if the client has 4000 watches.
    template <typename Changed, detail::MethodOf<T> M, typename... Arguments>
    Watch watch(Changed changed, M query, const Arguments&... arguments);
    template <typename R, typename Changed, typename... Arguments>
    Watch watch(Changed changed, const std::string& query, const Arguments&... arguments);

    // Waits until `is_wanted` returns true for the result of a query, and returns that result.
    // Throws the errors of the query, or NotDone with the exit code 124 after `timeout`.
    template <typename Predicate, detail::MethodOf<T> M, typename... Arguments>
    detail::ResultOf<M> wait_until(Predicate is_wanted, std::chrono::milliseconds timeout, M query,
                                   const Arguments&... arguments);
    template <typename R, typename Predicate, typename... Arguments>
    R wait_until(Predicate is_wanted, std::chrono::milliseconds timeout, const std::string& query,
                 const Arguments&... arguments);

    // Sends the queued calls, and runs callbacks until one has run, there is no outstanding call
    // and no watch, or `timeout` has passed. Rethrows the first exception of a callback; the client
    // remains usable.
    void dispatch(std::chrono::milliseconds timeout = {});
    // Dispatches until no call is outstanding.
    void wait();
    // Returns the number of asynchronous calls whose callbacks have not started yet.
    size_t outstanding() const;
    // Returns the descriptor that is readable when dispatch() has work. Never read or close it.
    int fd() const;

    // Makes this client a member until it is destroyed, or until the master has not heard from it
    // for `timeout`. After that, each watch reports Fenced once, and commands and wait_until()
    // throw Fenced until the client joins again.
    void join(std::chrono::milliseconds timeout = std::chrono::seconds(3));
    // Returns the value that Context::sender() has in this client's calls.
    uint64_t id() const;

  private:
    Client(assent_replica_t* replica, const std::string& group, const ClientOptions& options);
    friend class Mastership<T>;
    explicit Client(detail::Simulation& simulation);

    std::shared_ptr<detail::Connection> connection_;
    std::shared_ptr<const void> replica_token_;
};

// ---- Running a state machine

// The options of a Replica.
struct ReplicaOptions {
    // The name of the group; required.
    std::string group{};
    // The directory for the checkpoint; required. It is created if it does not exist.
    std::string directory{};
    // The path of the local daemon's socket, if it is not the default one.
    std::string address{};
    // The minimum size of the commands between two checkpoints. 0 means 64 MiB.
    uint64_t checkpoint_bytes = 0;
    // The time after which the master reports a silent replica as left.
    std::chrono::milliseconds member_timeout{3000};
    // Receives log messages with a syslog(3) priority, possibly from several threads at once. The
    // default writes to standard error.
    std::function<void(int priority, std::string_view message)> log{};
    // Tells systemd when the replica is ready, as a unit with Type=notify expects. Turn this off if
    // the program reports its readiness itself.
    bool signal_readiness = true;
};

// One period in which this node is master, as seen by the task of Replica::while_master().
template <typename T> class Mastership {
  public:
    // @private
    Mastership(assent_replica_t* replica, uint64_t fencing_number, std::stop_token stop_token)
        : fencing_number_(fencing_number), stop_token_(std::move(stop_token)),
          client_(replica, "", {.fencing_number = fencing_number}) {}
    // @private The test kit uses this constructor.
    Mastership(detail::Simulation& simulation, uint64_t fencing_number, std::stop_token stop_token)
        : fencing_number_(fencing_number), stop_token_(std::move(stop_token)), client_(simulation),
          simulation_(&simulation) {}

    // Returns a number that is higher than that of every earlier master. Another node may become
    // master before the task is cancelled, so pass the number to every resource that the task
    // changes, and let the resource reject lower numbers than the highest that it has seen.
    uint64_t fencing_number() const { return fencing_number_; }
    // Returns a client whose commands fail with Fenced once another task has started. When the task
    // is cancelled, dispatch() returns, and all other waits and all later calls throw Fenced. A
    // command that is in flight throws OutcomeUnknown.
    Client<T>& client() { return client_; }
    // Returns the token through which the task is cancelled.
    const std::stop_token& stop_token() const { return stop_token_; }
    // Waits for `duration` and returns true, or returns false as soon as the task is cancelled.
    [[nodiscard]] bool wait_for(std::chrono::milliseconds duration) const;

  private:
    uint64_t fencing_number_;
    std::stop_token stop_token_;
    Client<T> client_;
    detail::Simulation* simulation_ = nullptr;
    std::stop_callback<std::function<void()>> canceller_{stop_token_,
                                                         [connection = client_.connection_] {
                                                             connection->cancel();
                                                         }};
};

// This node's replica of the state machine T. It applies commands, answers queries, runs timers,
// writes checkpoints and transfers snapshots. Only one thread may use it, except for stop().
// If the program does not catch a Fatal of its replica, it exits with the exception's exit code.
template <typename T> class Replica {
  public:
    // Locks the directory and loads its checkpoint, without waiting for the daemon. Throws Fatal.
    explicit Replica(ReplicaOptions options);
    Replica(const Replica&) = delete;
    // Cancels the task, waits for it, and leaves the group.
    ~Replica();

    // Serves until stop() is called. Throws Fatal if the replica cannot continue.
    void run();
    // Like run(), but also stops at SIGINT or SIGTERM. A repeated signal terminates the process.
    // Only one replica per process may use this function at a time.
    void run_until_signal();
    // Makes run() return, after the task of while_master() has ended. Any thread and any signal
    // handler may call this function.
    void stop();

    // Returns the descriptor for your own event loop. Call dispatch() whenever it is readable.
    int fd() const;
    // Waits up to `timeout` for work and performs it. Returns false if the replica has stopped, and
    // throws like run().
    bool dispatch(std::chrono::milliseconds timeout = {});

    // Runs `task` in its own thread each time that this replica has become master and caught up,
    // and cancels it when that ends or the version changes. Two runs never overlap. If the task
    // throws, the replica reports a fault and starts the task again after a second. The task must
    // reach the state only through Mastership::client().
    //
    // This function sets the task for the class V and the versions that inherit from V. Call it
    // before run(), which throws Fatal if only some of T and its predecessors have a task. Pass nullptr for a class that needs none.
    template <typename V = T> void while_master(detail::Handler<Mastership<V>> task);

    // Unstable: returns the handle for the functions of `<assent/machine.h>`.
    assent_replica_t* handle() const;

  private:
    friend class Client<T>;

    std::unique_ptr<detail::Server> server_;
    // Each client of this object has a copy.
    const std::shared_ptr<const void> client_token_ = std::make_shared<char>();
};

}  // namespace assent

#include <assent/detail/methods.hpp>
// The following parts use the descriptions of the methods.
#include <assent/detail/client.hpp>
#include <assent/detail/replica.hpp>

#endif
