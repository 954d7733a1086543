// Subscribes to the group kv, sends a message through the C++ interface, and prints its receipts.
#include <assent/runtime.h>

#include <assent/assent.hpp>
#include <iostream>

int main() {
    assent::Handle handle;
    assent_member_event_kind_t last = {};
    const auto acknowledge = [](assent_handle_t member, const assent_member_event_t* event,
                                void* kind) {
        if (event->kind == ASSENT_EVENT_MESSAGE || event->kind == ASSENT_EVENT_CHANGE)
            assent_acknowledge(member, event->index, "done", event->length ? 4 : 0);
        *static_cast<assent_member_event_kind_t*>(kind) = event->kind;
    };
    const auto print_receipts = [&handle](const assent::Reply& reply) {
        for (const assent::Receipt& receipt : reply.receipts)
            std::cout << receipt.node << " " << receipt.result.value_or("missing") << std::endl;
        assent::check(assent_leave(handle.get(), 0));
    };
    assent_join_options_t options{};
    options.size = sizeof options;
    options.flags = ASSENT_JOIN_SUBSCRIBE;
    assent::check(assent_join(handle.get(), &options, acknowledge, &last));
    while (last != ASSENT_EVENT_ENDED) {
        handle.dispatch(CS_DISPATCH_ONE);
        if (last == ASSENT_EVENT_JOINED &&
            !handle.write_acked("job", {ASSENT_ACKS_ALL}, print_receipts, 20'000))
            throw std::runtime_error("the handle has refused the write");
    }
}
