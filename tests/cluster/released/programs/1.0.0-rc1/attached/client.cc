// The calls in the table of the tutorial for applications with their own storage.
#include <assent/assent.hpp>
#include <iostream>

int main() {
    assent_model_v1_data_t options{};
    options.group = "counter";
    assent::Handle handle({}, options);
    int replies = 0;
    const auto print = [&](const assent::Reply& reply) {
        std::cout << bool(reply) << ' ' << reply.data << std::endl;
        ++replies;
    };
    if (!handle.write("+10", print)) return 1;
    while (replies < 1) handle.dispatch(CS_DISPATCH_ONE);
    if (!handle.write_acked("+20", {}, print)) return 1;
    while (replies < 2) handle.dispatch(CS_DISPATCH_ONE);
    print(handle.read_wait(""));
}
