// Subscribes to the group kv through the C++ interface, sends one message, and prints its receipts.
#include <assent/assent.hpp>
#include <iostream>

int main() {
    std::optional<assent::Handle> handle;
    bool has_ended = false;
    const auto print_receipts = [&handle](const assent::Reply& reply) {
        for (const assent::Receipt& receipt : reply.receipts)
            std::cout << receipt.node << " " << receipt.result.value_or("missing") << std::endl;
        handle->leave();
    };
    assent::Callbacks callbacks;
    callbacks.member_event = [&](const assent_member_event_t& event) {
        if (event.kind == ASSENT_EVENT_JOINED &&
            !handle->write_acked("job", {ASSENT_ACKS_ALL}, print_receipts, 20'000))
            throw std::runtime_error("the handle has refused the write");
        if (event.kind == ASSENT_EVENT_MESSAGE) handle->acknowledge(event.index, "done");
        if (event.kind == ASSENT_EVENT_CHANGE) handle->acknowledge(event.index);
        has_ended = event.kind == ASSENT_EVENT_ENDED;
    };
    assent_model_v1_data_t model{};
    model.group = "kv";
    handle.emplace(callbacks, model);
    assent_join_options_t options{};
    options.flags = ASSENT_JOIN_SUBSCRIBE;
    handle->join(options);
    while (!has_ended) handle->dispatch(CS_DISPATCH_ONE);
}
