#include "inventory.h"

#include <assent/machine.hpp>

#include <deque>
#include <optional>
#include <set>
#include <unordered_map>

namespace {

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
        methods.add("put", &Inventory::put, "name", "item", "microseconds");
        methods.add("erase", &Inventory::erase, "name");
        methods.add("get", &Inventory::get, "name");
        methods.on_client_left(&Inventory::record_departure);
    }
};

}  // namespace

assent::fuzz::InventoryInstance assent::fuzz::make_inventory() {
    const std::shared_ptr<detail::Instance> instance = detail::Instance::make<Inventory>();
    return {&instance->type(), instance};
}
