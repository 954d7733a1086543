// usage: leader NAME [ADDRESS]
#include <assent/store.hpp>
#include <iostream>

using namespace std::chrono_literals;

void lead(const assent::Store& store, const std::string& name) {
    assent::Lock lock = store.lock("leader", {.ttl = 5s});
    store.txn({assent::Op::put("service/leader", name, lock)});
    std::cout << "leading with number " << lock.fencing_number() << std::endl;
    while (!lock.wait_lost(500ms)) {
        const std::optional<assent::Item> step = store.get("service/step");
        store.put("service/step", std::to_string(step ? std::stoull(step->value) + 1 : 1),
                  {.if_held = &lock});
    }
    lock.release();  // throws LockLost with the reason
}

int main(int argc, char** argv) {
    if (argc < 2) return 64;
    const assent::Store store({.address = argc > 2 ? argv[2] : ""});
    for (;;) {
        try {
            lead(store, argv[1]);
        } catch (const assent::LibraryError&) {
            throw;  // A retry would fail in the same way.
        } catch (const assent::Error& error) {
            std::cout << "stepped down: " << error.what() << std::endl;
        }
    }
}
