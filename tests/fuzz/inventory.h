// The state machine that fuzz_machine runs. It has its own translation unit, because the names of
// <assent/machine.hpp> collide with the runtime's internal ones.
#pragma once

#include <assent/machine.h>

#include <memory>

namespace assent::fuzz {

struct InventoryInstance {
    // It is valid while `object` exists.
    const assent_machine_type_t* type = nullptr;
    std::shared_ptr<void> object;
};

// Returns a new instance, which has the commands "put" and "erase" and the query "get".
InventoryInstance make_inventory();

}  // namespace assent::fuzz
