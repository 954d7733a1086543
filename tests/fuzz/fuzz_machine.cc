// Feeds arbitrary writes, arguments and saved states to a C++ state machine. A write that a replica
// accepts must be safe to apply, and any state must survive being saved and loaded.
#include <assent/machine.hpp>

#include <cstdlib>
#include <deque>
#include <optional>
#include <set>
#include <unordered_map>

#include "input.h"
#include "client/libassent/borrowed_reactor.h"
#include "machine/runtime/arguments.h"
#include "machine/runtime/fatal_error.h"
#include "machine/runtime/protocol.h"
#include "machine/runtime/state_machine.h"

// libassent does not export this function, which only replicas and clients call.
assent::lib::BorrowedReactor assent::lib::borrow_reactor(assent_handle_t) { std::abort(); }

namespace {

using assent::machine::StateMachine;

// A malformed state may stop the machine, either at once or when one of its timers is due. Nothing
// that a client sends may stop it.
bool has_loaded_input = false;

struct Item {
    std::optional<double> weight;
    assent::Bytes data;
    std::deque<std::pair<int8_t, bool>> flags;
    std::set<std::string> tags;
    std::variant<std::monostate, int, assent::Member> owner;
    assent::Json extra;
    ASSENT_FIELDS(weight, data, flags, tags, owner, extra)
};

struct Inventory {
    std::unordered_map<std::string, Item> items;
    std::vector<assent::Member> departed;
    ASSENT_FIELDS(items, departed)

    void put(assent::Context& context, std::string name, Item item, int64_t microseconds) {
        items[name] = std::move(item);
        context.set_timer(name, std::chrono::microseconds(microseconds), &Inventory::erase, name);
    }
    void erase(std::string name) { items.erase(name); }
    Item get(std::string name) const { return items.at(name); }
    void record_departure(assent::Member member) { departed.push_back(member); }

    static void describe(assent::Methods<Inventory>& methods) {
        methods.add("put", &Inventory::put);
        methods.add("erase", &Inventory::erase);
        methods.add("get", &Inventory::get);
        methods.on_client_left(&Inventory::record_departure);
    }
};

struct Copy {
    std::unique_ptr<assent::detail::Instance> instance =
        assent::detail::Instance::make<Inventory>();
    StateMachine machine{instance->type(), instance.get(),
                         [](std::string_view, const assent::pb::MachineResult&) {}};
};

void apply_write(StateMachine& machine, const assent::pb::MachineWrite& write, uint64_t index) {
    const assent::machine::WriteStamp stamp{index, 1, index * 100, index, 1, 1};
    if (const std::optional<std::string> reason = machine.check_write(write, stamp)) {
        (void)assent::machine::parse_rejection(*reason);
        return;
    }
    assent::pb::MachineReply reply;
    machine.apply(write, stamp, reply);
    if (reply.results_size() < write.calls_size()) std::abort();
}

void interpret_arguments(std::string_view bytes, const assent::schema::Method& method) try {
    using namespace assent::machine;
    hash_meaning(bytes, method);
    is_ambiguous(bytes, method, method);
    translate_arguments(bytes, method, method, true);
} catch (const assent::schema::EncodingError&) {
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) try {
    has_loaded_input = false;
    assent::fuzz::Input input(data, size);
    Copy original;
    if (size % 2) original.machine.adapt_to_test_kit();
    for (uint64_t index = 1; !input.empty(); ++index) {
        const uint8_t action = input.byte() % 4;
        const std::string_view bytes = input.piece();
        assent::pb::MachineWrite write;
        if (action == 0) {
            interpret_arguments(bytes,
                                *original.machine.versions().group_schema().find_method("put"));
            write.set_format(assent::machine::kFormat);
            write.add_calls()->set_method("put");
            write.mutable_calls(0)->set_arguments(std::string(bytes));
            apply_write(original.machine, write, index);
        } else if (action == 1 && write.ParseFromArray(bytes.data(), int(bytes.size()))) {
            apply_write(original.machine, write, index);
        } else if (action == 2) {
            assent::pb::MachineResult result;
            assent::pb::MachineCall call;
            call.set_method("get");
            call.set_arguments(std::string(bytes));
            original.machine.run_query(call, 1, {}, result);
        } else if (action == 3) {
            has_loaded_input = true;
            original.machine.load(bytes, index);
        }
    }
    has_loaded_input = false;
    std::string saved;
    original.machine.save([&saved](std::string_view bytes) { saved += bytes; });
    Copy restored;
    restored.machine.load(saved, 0);
    if (restored.machine.compute_digest().value != original.machine.compute_digest().value)
        std::abort();
    return 0;
} catch (const assent::machine::FatalError&) {
    if (!has_loaded_input) throw;
    return 0;
}
