// Tests a state machine without a daemon, in any test framework.
//
//     assent::TestCluster<Pool> cluster;
//     EXPECT_EQ(cluster.call(&Pool::allocate, "alice", 60), "192.0.2.1");
//     cluster.advance(std::chrono::seconds(60));
//     EXPECT_TRUE(cluster.call(&Pool::list).empty());
//
// A TestCluster runs each command on several replicas that differ in the ways in which real nodes
// differ. They have different addresses, one has another clock, two iterate over their unordered
// containers in other orders, and one restarts from a checkpoint after every step. If their results
// or states then differ, the call throws Divergence.
//
// Include this header only in test programs. It defines time(), gettimeofday() and clock_gettime(),
// which behave normally except in the methods of the replica that has another clock.
#ifndef ASSENT_TESTING_HPP
#define ASSENT_TESTING_HPP

#include <assent/machine.hpp>

namespace assent {

// Reports a mistake in the state machine. The message names the command with its number and
// arguments, the difference, and the likely cause. The cluster cannot be used afterwards. This
// class is not derived from Error, so that a test which expects an Error does not hide it.
class Divergence : public std::logic_error {
  public:
    enum Cause {
        // A random number, a global variable or uninitialized memory.
        kRandom,
        kClock,
        kPointer,
        kUnorderedIteration,
        kMissingField,
        kChangeBeforeRefusal,
        // Two programs' classes for the same version behave differently.
        kVersion,
        // A command changed the result of a query without notifying one of the query's topics.
        kMissingNotify,
        // A command, a timer or an event handler changed the state and then threw an exception.
        kChangeBeforeFailure
    };

    Divergence(Cause cause, const std::string& message) : logic_error(message), cause_(cause) {}
    Cause likely_cause() const { return cause_; }

  private:
    Cause cause_;
};

}  // namespace assent

#include <assent/detail/test_replicas.hpp>
#include <assent/detail/test_task.hpp>

namespace assent {

// A client of a TestCluster, which must outlive it. Only one thread at a time may use a cluster and
// its clients. Every function that runs a step can throw Divergence, or Fatal if a real replica
// would stop.
template <typename T> class TestClient {
  public:
    // @private
    TestClient(detail::TestReplicas& replicas, uint32_t node, std::string principal)
        : replicas_(&replicas), caller_{replicas.make_client_id(), node, std::move(principal)} {}

    // Calls a method, with the results and exceptions of Client::call().
    template <detail::MethodOf<T> M, typename... Arguments>
    detail::ResultOf<M> call(M method, const Arguments&... arguments) {
        return call_as<detail::ResultOf<M>>(detail::make_call<T>(method, arguments...));
    }
    template <typename R = void, typename... Arguments>
    R call(const std::string& method, const Arguments&... arguments) {
        return call_as<R>(
            {method.c_str(), ASSENT_METHOD_UNSPECIFIED, detail::encode_untyped(arguments...)});
    }
    // Works like Client::call_idempotent().
    template <detail::MethodOf<T> M, typename... Arguments>
    detail::ResultOf<M> call_idempotent(const std::string& key, M command,
                                        const Arguments&... arguments) {
        return call_as<detail::ResultOf<M>>(
            detail::make_idempotent_call<T>(key, command, arguments...));
    }

    // Calls `changed` with the current Result, and again at the end of each step that changes it.
    template <typename Changed, detail::MethodOf<T> M, typename... Arguments>
    Watch watch(Changed changed, M query, const Arguments&... arguments) {
        return replicas_->watch<detail::ResultOf<M>>(detail::make_watched_call<T>(query,
                                                                                  arguments...),
                                                     caller_, std::move(changed));
    }

    // Reports that this client has joined. Throws the error of the event handler, if any.
    void join() { replicas_->report_event(ASSENT_CLIENT_JOINED, id(), caller_.node); }
    // Reports that this client has left.
    void leave() { replicas_->report_event(ASSENT_CLIENT_LEFT, id(), caller_.node); }
    // Ends the membership. The client then receives Fenced until it joins again.
    void expel() { replicas_->expel(caller_); }

    // Returns the value that Context::sender() has in this client's calls.
    uint64_t id() const { return caller_.id; }

  private:
    template <typename R> R call_as(const detail::Call& call) {
        return replicas_->call<R>(call, caller_, detail::description_of<T>());
    }

    detail::TestReplicas* replicas_;
    detail::TestCaller caller_;
};

// Replicas of the state machine T in this process, with one client on node 1 whose principal is
// "user:test". The time starts on 1 January 2020 and changes only in advance(). The context's seeds
// are the same in every run.
//
// If Old is given, the group has that earlier version until upgrade(), and one replica runs the
// program of Old. The constructor throws Fatal if T does not fit the data of Old.
template <typename T, typename Old = void>
class TestCluster : private detail::TestReplicasOf<T, Old>, public TestClient<T> {
  public:
    explicit TestCluster(uint64_t seed = 1)
        : detail::TestReplicasOf<T, Old>(seed), TestClient<T>(this->replicas, 1, "user:test") {}

    // Returns another client, which is connected through `node`.
    TestClient<T> add_client(uint32_t node = 1, std::string principal = "user:test") {
        return {this->replicas, node, std::move(principal)};
    }

    // Returns a client that was built with Old, and so calls the methods of that class.
    TestClient<Old> add_old_client(uint32_t node = 1, std::string principal = "user:test") {
        static_assert(!std::is_void_v<Old>, "this cluster has only one version");
        return {this->replicas, node, std::move(principal)};
    }

    // Replaces the state and the time with those in a backup, a snapshot file or a replica's
    // checkpoint. `group` selects one of several groups in a backup. If the backup is from an
    // earlier version, the class of that version runs until upgrade(). Only a
    // checkpoint can be read without assentctl in the PATH. Throws Fatal if the file is unreadable.
    void load_backup(const std::string& path, const std::string& group = "") {
        this->replicas.load_backup(path, group);
    }

    // Advances the time and runs each timer when it is due. If a timer's command throws, the time
    // stops there and this function throws the error, which a real replica would only log.
    template <typename Rep, typename Period>
    void advance(std::chrono::duration<Rep, Period> duration) {
        task_.advance(detail::to_microseconds(duration));
    }
    // Returns the simulated time.
    Time now() const { return Time(std::chrono::microseconds(this->replicas.time_us())); }

    // Reports that the replica of `node` has joined. No node has joined at the start.
    void join_node(uint32_t node) { this->replicas.report_event(ASSENT_NODE_JOINED, node, node); }
    // Reports that the replica of `node` has left.
    void leave_node(uint32_t node) { this->replicas.report_event(ASSENT_NODE_LEFT, node, node); }

    // Starts `task` as Replica::while_master() would. The task and the test take turns: each
    // function of the cluster returns when the task waits in Mastership::wait_for() or in its
    // client, which use the simulated time. That function also rethrows the task's exceptions. The
    // variables that the task uses must outlive the cluster.
    template <typename V = T> void while_master(detail::Handler<Mastership<V>> task) {
        task_.start<T, V>(std::move(task));
    }
    // Cancels the task, and starts it again with a higher fencing number.
    void fail_over() { task_.fail_over(); }
    // Causes one failover when the task next calls `command`. That call throws Fenced, so the next
    // run of the task repeats the work that the command would have recorded.
    template <detail::MethodOf<T> M> void fail_over_before(M command) {
        const detail::MethodEntry* entry = detail::description_of<T>().find(command);
        if (!entry || entry->kind != ASSENT_METHOD_COMMAND)
            throw std::invalid_argument("fail_over_before() takes a command that clients can call");
        task_.fail_over_before(entry->name);
    }

    // Restarts all replicas from their checkpoints.
    void restart() { this->replicas.restart_all(); }

    // Switches to T's version, like "assentctl machine upgrade". If the migration fails, or old
    // clients could no longer call a method, this function throws Failed with the reasons, and the
    // cluster keeps the old version and its state.
    void upgrade() { this->replicas.upgrade(false); }
    // Like upgrade(), but accepts that old clients lose methods, as --force=old-clients does.
    void force_upgrade() { this->replicas.upgrade(true); }

    // Returns the object of one replica, whose class must be V. The reference is valid until
    // restart(), upgrade() or load_backup().
    template <typename V = T> const V& state() const {
        return this->replicas.instance().template object_as<V>();
    }

  private:
    detail::TestTask task_{this->replicas};
};

}  // namespace assent

#endif
