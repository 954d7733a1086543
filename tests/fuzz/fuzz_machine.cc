// Feeds arbitrary writes, arguments and saved states to a C++ state machine. A write that a replica
// accepts must be safe to apply, and any state must survive being saved and loaded.
#include <cstdlib>

#include "client/libassent/borrowed_reactor.h"
#include "input.h"
#include "inventory.h"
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

struct Copy {
    assent::fuzz::InventoryInstance instance = assent::fuzz::make_inventory();
    StateMachine machine{*instance.type, instance.object.get(),
                         [](std::string_view, const assent::pb::MachineResult&) {}};
};

void apply_write(StateMachine& machine, const assent::pb::MachineWrite& write, uint64_t index) {
    const assent::machine::WriteStamp stamp{index, 1, index * 100, index, 1, 1};
    if (!machine.check_write(write, stamp)) return;
    assent::pb::MachineReply reply;
    machine.apply(write, stamp, reply);
    if (reply.results_size() < write.calls_size()) std::abort();
}

void interpret_arguments(std::string_view bytes, const assent::schema::Method& method) try {
    using namespace assent::machine;
    hash_meaning(bytes, method);
    translate_arguments(bytes, method, method);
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
            // The corpus stays useful when the number of the format changes.
            if (write.format()) write.set_format(assent::machine::kFormat);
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
