// A replicated allocator that leases the addresses 192.0.2.1 to 192.0.2.254.
#pragma once

#include <assent/machine.hpp>

#include <map>
#include <set>
#include <string>

struct Pool {
    std::map<std::string, std::string> leases;  // owner -> address
    std::set<std::string> used;
    ASSENT_FIELDS(leases, used)

    // Returns the owner's address, and releases it after `seconds` unless the owner calls again.
    std::string allocate(assent::Context& context, std::string owner, unsigned seconds) {
        for (int host = 1; !leases.contains(owner); ++host) {
            if (host == 255) throw assent::Refused("PoolEmpty", "all addresses are in use");
            const std::string address = "192.0.2." + std::to_string(host);
            if (used.insert(address).second) leases[owner] = address;
        }
        context.set_timer(owner, std::chrono::seconds(seconds), &Pool::release, owner);
        return leases[owner];
    }

    void release(assent::Context& context, std::string owner) {
        if (!leases.contains(owner)) throw assent::Refused("NoLease", owner + " has no lease");
        used.erase(leases[owner]);
        leases.erase(owner);
        context.cancel_timer(owner);
    }

    std::map<std::string, std::string> list() const { return leases; }

    static void describe(assent::Methods<Pool>& methods) {
        methods.add("allocate", &Pool::allocate, "owner", "seconds");
        methods.add("release", &Pool::release, "owner");
        methods.add("list", &Pool::list);
    }
};
