// Uses each documented name of the C++ headers. This file is compiled, but never run.
#include <assent/assent.hpp>
#include <assent/cpg.h>
#include <assent/json.hpp>
#include <assent/machine.hpp>
#include <assent/store.hpp>
#include <assent/testing.hpp>

#include <concepts>

using namespace std::chrono_literals;
using std::string;
using Milliseconds = std::chrono::milliseconds;

// Requires that each argument converts to T.
template <typename T> void use(std::initializer_list<T>);

// ---- <assent/errors.hpp>

template <typename... Errors> constexpr bool are_errors =
    (std::derived_from<Errors, assent::Error> && ...);
static_assert(std::derived_from<assent::Error, std::runtime_error>);
static_assert(are_errors<assent::LibraryError, assent::Refused, assent::Invalid, assent::Unsupported,
                         assent::Failed, assent::NoResult, assent::Fenced, assent::NotDone,
                         assent::OutcomeUnknown, assent::Fatal, assent::CompareFailed,
                         assent::LockTaken, assent::LockLost, assent::PositionLost>);

void use_errors(const assent::LibraryError& error) {
    use<assent_call_status_t>({error.status()});
    use<int>({error.exit_code()});
    use<assent_cause_t>({error.cause()});
    use<cs_error_t>({error.error()});
    use<string>({assent::Refused("Name", "message").name()});
    throw assent::Fatal("message");
}

// ---- <assent/assent.hpp>

void use_records(const assent::Reply& reply, const assent::Receipt& receipt,
                 const assent::Entry& entry, const assent::ApplicationState& state) {
    use<uint64_t>({reply.index, reply.epoch, receipt.node, receipt.pid, entry.index, entry.epoch,
                   entry.prepare_token, entry.time_us, entry.seed, entry.node, entry.version,
                   entry.elapsed_us, entry.fencing_number, entry.pid, state.next});
    use<string>({reply.data, reply.reason, receipt.name, receipt.result.value(), entry.data,
                 entry.principal, state.reason});
    use<bool>({bool(reply), receipt.has_acknowledged, entry.is_privileged});
    use<int>({reply.exit_code, state.exit_code});
    use<assent_cluster_id_t>({entry.history, state.cluster, state.history});
    use<assent_outcome_t>({reply.outcome});
    use<cs_error_t>({reply.error});
    use<assent_write_id_t>({reply.id});
    use<assent_cause_t>({reply.cause});
    use<assent::Receipt>({reply.receipts.at(0)});
    use<assent_attachment_t>({state.state});
    use<assent::Reply>({assent::Reply(), assent::Reply(assent_reply_t{})});
    use<assent::Entry>({assent::Entry(), assent::Entry(assent_entry_t{})});
}

void use_handle(const assent_write_id_t& id, assent::Handle::Done done) {
    assent::Handle handle(
        {.connection = [](bool, const string&) {},
         .writable = [] {},
         .prepare = [](const assent::Entry&) {},
         .promised = [](const assent::Entry&) {},
         .confirm = [](const assent::Entry&) {},
         .cancel = [](uint64_t, const string&) {},
         .withdraw = [](uint64_t) {},
         .query = [](uint64_t, const string&) {},
         .role = [](bool, uint64_t) {},
         .attached = [](const assent::ApplicationState&) {},
         .snapshot_save = [](uint64_t, int) {},
         .snapshot_load = [](uint64_t, int, uint64_t, uint64_t, const assent_cluster_id_t&) {},
         .digest = [](uint64_t) {},
         .checkpoint_requested = [](uint64_t) {},
         .validity = [](bool, const string&) {},
         .snapshot_test = [](uint64_t, int, uint64_t) {}},
        assent_model_v1_data_t{});
    handle = assent::Handle(assent::Callbacks{});
    handle = assent::Handle();
    const assent::Acks acks{.scope = ASSENT_ACKS_NODES, .nodes = {1, 3}};
    assent::check(CS_OK);
    use<assent_handle_t>({handle.get()});
    use<int>({handle.fd()});
    use<assent_state_t>({handle.state()});
    use<bool>({handle.dispatch(), handle.dispatch(CS_DISPATCH_ONE), handle.write("", done),
               handle.write("", done, 1), handle.write_acked("", acks, done),
               handle.write_acked("", acks, done, 1), handle.read("", done),
               handle.read("", done, ASSENT_READ_LINEARIZABLE, 1, 1),
               handle.write_as(id, 1, "", done), handle.write_as(id, 1, "", done, 1),
               handle.accept(1), handle.reject(1, ""), handle.answer(1, ""),
               handle.refuse_query(1, ""), handle.snapshot_saved(1, 1),
               handle.snapshot_saved(1, 1, ""), handle.snapshot_loaded(1),
               handle.snapshot_loaded(1, ""), handle.digest(1, 1)});
    use<assent::Reply>({handle.write_wait(""), handle.write_wait("", 1), handle.write_acked_wait(""),
                        handle.write_acked_wait("", acks, 1), handle.read_wait(""),
                        handle.read_wait("", ASSENT_READ_LINEARIZABLE, 1, 1),
                        handle.write_as_wait(id, 1, ""), handle.write_as_wait(id, 1, "", 1),
                        handle.identity_wait(), handle.identity_wait(1), handle.status_wait(),
                        handle.status_wait(1), handle.outcome_wait(id), handle.outcome_wait(id, 1)});
    handle.attach(1, assent_cluster_id_t{});
    handle.applied(1, 1);
    handle.applied(1, 1, "");
    handle.detach();
    handle.finalize();
}

// ---- <assent/cpg.h>

void use_cpg(cpg_handle_t handle, uint64_t token, const iovec& message, const assent_acks_t& acks) {
    assent_cpg_delivery_t delivery{.size = sizeof delivery, .may_be_repeated = 0, .fencing_number = 0};
    const assent_cpg_gap_fn_t gap = [](cpg_handle_t) {};
    const assent_cpg_acked_fn_t done = [](cpg_handle_t, const assent_reply_t*, void*) {};
    use<cs_error_t>({assent_cpg_redelivery_enable(handle, ""),
                     assent_cpg_gap_callback_set(handle, gap),
                     assent_cpg_delivery_get(handle, &delivery), assent_cpg_defer(handle, &token),
                     assent_cpg_acknowledge(handle, token, "", ASSENT_CPG_MAX_RESULT),
                     assent_cpg_mcast_acked(handle, &message, 1, &acks, 1, done, nullptr)});
    use<const char*>({assent_cpg_error_detail()});
}

// ---- <assent/store.hpp>

void use_store() {
    assent::Store store(
        assent::StoreOptions{.address = "", .group = "kv", .key_file = "", .timeout = 1s});
    store = assent::Store();
    assent::Lock lock = store.lock("");
    const assent::Lock other = store.lock(
        "", assent::LockOptions{
                .timeout = 1s, .ttl = 1s, .holder = "", .ends_with = ASSENT_ENDS_WITH_PROCESS});
    const assent::Conditions conditions{.if_version = 1, .if_held = &lock};
    store.put("", "");
    store.put("", "", conditions);
    store.erase("");
    store.erase("", conditions);
    using assent::Op;
    const assent::TxnResult result =
        store.txn({Op::if_value("", ""), Op::if_version("", 1), Op::if_absent(""), Op::if_held(lock),
                   Op::get(""), Op::put("", ""), Op::put("", "", lock), Op::erase("")});
    const assent::Scan scan = store.scan("", assent::ScanOptions{.start_after = "", .limit = 1});
    const assent::Item item = store.get("").value();
    use<assent::Item>({result.items.at(0).value(), scan.at(0), *store.scan("").begin()});
    const assent::LockInfo info = store.list_locks().at(0);
    use<assent::LockInfo>({store.list_locks("").at(0)});
    assent::KeyWatch watch = store.watch("", scan.position);
    assent::KeyWatch::Iterator iterator = watch.begin();
    const assent::Change change = watch.next().value();
    use<assent::Change>({store.watch("").next(1s).value(), *++iterator});
    use<string>({item.key, item.value, change.key, change.value.value(), change.position,
                 iterator->key, watch.position(), info.name, info.holder});
    use<uint64_t>({item.version, change.version, change.index, result.index, info.fencing_number,
                   info.since_ms, info.node, lock.fencing_number()});
    use<bool>({change.has_expired, change.has_more, iterator == watch.end(), lock.is_held(),
               bool(lock), lock.wait_lost(1s), lock.release()});
    use<Milliseconds>({lock.valid_for()});
    lock.require_held();
    lock.wait_lost();
    watch.close();
}

// ---- <assent/machine.hpp> and <assent/json.hpp>

struct Address {};
template <> struct assent::Converter<Address> {
    static constexpr const char* format = "ipv4";
    static string encode(const Address&);
    static Address decode(const string&);
};

enum class Status { kOk = 200, kNotFound = 404 };
template <> struct assent::Converter<Status> {
    static constexpr Status values[] = {Status::kOk, Status::kNotFound};
};

struct NoLease : assent::Refused {
    NoLease() : Refused("NoLease", "the owner has no lease") {}
};

struct Old {
    Address address;
    Status status = Status::kOk;
    assent::Time time;
    assent::Bytes bytes;
    assent::Json json = assent::Json::Object{{"to", "ann"}, {"list", assent::Json::Array{}}};
    ASSENT_FIELDS(address, status, time, bytes, json)

    int add(assent::Context& context, int amount) {
        assent::Random& random = context.random();
        const assent::Member member = context.members().at(0);
        use<uint64_t>({context.sender(), context.sender_node(), context.sender_pid(),
                       context.index(), context.seed(), random(), assent::Random(1)(),
                       assent::Random::min(), assent::Random::max(), assent::Random::result_type(),
                       member.id, member.node});
        use<int64_t>({random.between(1, 2)});
        use<assent::Time>({context.now()});
        use<std::string_view>({context.principal()});
        use<assent_member_reason_t>({context.reason()});
        use<bool>({context.is_sender_member(), context.cancel_timer(""), context.has_timer(""),
                   member.is_replica, member == member});
        context.set_timer("", 1s, &Old::add, 1);
        context.set_periodic_timer("", 1s, &Old::add, 1);
        context.notify("");
        return amount;
    }
    int get(const assent::Context& context) const {
        context.depends_on("");
        return 0;
    }
    void count(assent::Member);
    void count_with_context(assent::Context&, assent::Member);
    void load();
    void create(assent::Context&);

    static void describe(assent::Methods<Old>& methods) {
        methods.doc("");
        methods.doc<Status>("");
        methods.add("add", &Old::add, "amount").doc("").internal().use_disk_reserve();
        methods.add("get", &Old::get);
        methods.add_refusal<NoLease>().http_status(404).doc("");
        use<assent::RefusalSettings>({methods.add_refusal("Name")});
        methods.on_client_joined(&Old::count);
        methods.on_client_left(&Old::count_with_context);
        methods.on_node_joined(&Old::count);
        methods.on_node_left(&Old::count);
        methods.on_load(&Old::load);
        methods.on_create(&Old::create);
    }
};

struct New : Old {
    static constexpr uint32_t version = 2;
    using Previous = Old;

    void migrate(assent::Context&, const Previous&);

    static void describe(assent::Methods<New>& methods) {
        methods.inherit<Previous>();
        methods.discard("on_client_left");
        methods.on_upgrade(&New::migrate);
    }
};

void receive(const assent::Result<int>& result) {
    use<bool>({result.ok(), result.is_restored(), result.is_contact_lost(),
               result.is_contact_regained(), result.is_final()});
    use<assent_call_status_t>({result.status()});
    use<uint64_t>({result.index()});
    use<int>({result.value()});
}

void work(assent::Mastership<Old>& master) {
    use<uint64_t>({master.fencing_number(), master.client().id()});
    use<bool>({master.stop_token().stop_requested(), master.wait_for(1s)});
}

void use_machine() {
    assent::Replica<Old> replica(assent::ReplicaOptions{.group = "",
                                                        .directory = "",
                                                        .address = "",
                                                        .checkpoint_bytes = 1,
                                                        .member_timeout = 1s,
                                                        .log = [](int, std::string_view) {},
                                                        .signal_readiness = false});
    replica.while_master(work);
    replica.while_master<Old>(nullptr);
    replica.run();
    replica.run_until_signal();
    replica.stop();
    use<bool>({replica.dispatch(), replica.dispatch(1s)});

    const assent::ClientOptions options{
        .address = "", .key_file = "", .timeout = 1s, .fencing_number = 1, .acks = assent::Acks{}};
    assent::Client<Old> client("", options);
    client = assent::Client<Old>(replica);
    client = assent::Client<Old>(replica, options);
    assent::Client<> untyped("");
    use<int>({replica.fd(), client.fd(), client.call(&Old::add, 1), untyped.call<int>("add", 1),
              client.call_local(&Old::get), untyped.call_local<int>("get"),
              client.call_idempotent("", &Old::add, 1), untyped.call_idempotent<int>("", "add", 1),
              client.wait_until(std::identity(), 1s, &Old::get),
              untyped.wait_until<int>(std::identity(), 1s, "get")});
    client.call_async(receive, &Old::add, 1);
    untyped.call_async<int>(receive, "add", 1);
    client.call_idempotent_async("", receive, &Old::add, 1);
    assent::Watch watch = client.watch(receive, &Old::get);
    watch = untyped.watch<int>(receive, "get");
    watch.cancel();
    client.dispatch();
    client.dispatch(1s);
    client.wait();
    client.join();
    client.join(1s);
    use<size_t>({client.outstanding()});
}

// ---- <assent/testing.hpp>

void use_test_kit(const assent::Divergence& divergence) {
    using assent::Divergence;
    static_assert(std::derived_from<Divergence, std::logic_error>);
    use<Divergence::Cause>({divergence.likely_cause(), Divergence::kRandom, Divergence::kClock,
                            Divergence::kPointer, Divergence::kUnorderedIteration,
                            Divergence::kMissingField, Divergence::kChangeBeforeRefusal,
                            Divergence::kVersion, Divergence::kMissingNotify,
                            Divergence::kChangeBeforeFailure});
    assent::TestCluster<New, Old> cluster(1);
    use<assent::TestClient<New>>({cluster.add_client(), cluster.add_client(1, "")});
    assent::TestClient<Old> client = cluster.add_old_client(1, "");
    use<int>({client.call(&Old::add, 1), client.call<int>("add", 1),
              client.call_idempotent("", &Old::add, 1)});
    const assent::Watch watch = client.watch(receive, &Old::get);
    use<uint64_t>({client.id(), cluster.id()});
    client.join();
    client.leave();
    client.expel();
    cluster.load_backup("");
    cluster.load_backup("", "");
    cluster.advance(1s);
    use<assent::Time>({cluster.now(), cluster.state().time, cluster.state<Old>().time});
    cluster.join_node(1);
    cluster.leave_node(1);
    cluster.while_master<Old>(work);
    cluster.fail_over();
    cluster.fail_over_before(&Old::add);
    cluster.restart();
    cluster.upgrade();
    cluster.force_upgrade();
}
