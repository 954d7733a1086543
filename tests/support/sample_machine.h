// The schema of a state machine with every kind of type. The file avoids <assent/machine.hpp>,
// whose names collide with internal ones.
#pragma once

#include <assent/detail/schema.hpp>

#include <map>
#include <set>

namespace assent::sample {

enum class Phase { kPending, kRunning };

struct Disk {
    std::string pool;
    std::vector<std::byte> key;
    ASSENT_FIELDS(pool, key)
};

struct Spec {
    uint64_t id = 0;
    double weight = 0;
    std::optional<Phase> phase;
    std::map<int, Disk> disks;
    std::map<std::pair<int, bool>, std::string> links;
    std::set<std::string> tags;
    std::variant<std::monostate, int, Disk> source;
    std::vector<Spec> children;
    ASSENT_FIELDS(id, weight, phase, disks, links, tags, source, children)
};

// Returns a schema with the methods create(spec), find(name, limit, phase) and count().
inline std::string encode_schema() {
    using detail::SchemaBuilder, detail::SchemaNode;
    SchemaBuilder builder;
    const size_t spec = builder.add_type<Spec>(builder);
    const auto make_method = [spec](const char* name, const std::vector<SchemaNode>& parameters) {
        return SchemaNode()
            .set_text("name", name)
            .set_nodes("parameters", parameters)
            .set("result", spec);
    };
    return builder.finish(
        spec,
        {make_method("create", {builder.make_field("spec", spec)}),
         make_method("find", {builder.make_field("name", builder.add_type<std::string>(builder)),
                              builder.make_field("limit", builder.add_type<int>(builder)),
                              builder.make_field("phase",
                                                 builder.add_type<std::optional<Phase>>(builder))}),
         make_method("count", {})});
}

}  // namespace assent::sample
