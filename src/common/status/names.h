// The names of a cluster and its nodes. corosync's nodelist owns them, and assentd copies them into
// every status, so that remote clients have them too.
#pragma once

#include <algorithm>
#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

namespace assent::status {

struct Names {
    struct Node {
        uint32_t node = 0;
        // It is empty if the nodelist has no name for the node.
        std::string name;
    };
    // The value of totem.cluster_name.
    std::string cluster;
    // All nodes of the nodelist, including those that are offline.
    std::vector<Node> nodes;

    // Returns the ID of the only node with this name, or 0.
    uint32_t find(std::string_view name) const {
        if (name.empty() || std::ranges::count(nodes, name, &Node::name) != 1) return 0;
        return std::ranges::find(nodes, name, &Node::name)->node;
    }

    // Returns the word that identifies the node in output and on command lines. That is its ID if
    // its name is missing, ambiguous, numeric, or not a word of printable ASCII characters.
    std::string name(uint32_t node) const {
        const auto entry = std::ranges::find(nodes, node, &Node::node);
        const bool is_usable =
            entry != nodes.end() && find(entry->name) &&
            entry->name.find_first_not_of("0123456789") != std::string::npos &&
            std::ranges::all_of(entry->name, [](char c) { return c > ' ' && c <= '~'; });
        return is_usable ? entry->name : std::to_string(node);
    }

    // Returns "beta" or "node 2", for a sentence in which a bare ID would be unclear.
    std::string describe(uint32_t node) const {
        const std::string word = name(node);
        return word == std::to_string(node) ? "node " + word : word;
    }

    // Returns the describe() of each node, with `separator` between them.
    std::string describe(const std::vector<uint32_t>& ids, const char* separator) const {
        std::string text;
        for (const uint32_t node : ids) text += (text.empty() ? "" : separator) + describe(node);
        return text;
    }

    // Returns the name() of each node, with `separator` between them.
    std::string join(const std::vector<uint32_t>& ids, const char* separator = ", ") const {
        std::string text;
        for (const uint32_t node : ids) text += (text.empty() ? "" : separator) + name(node);
        return text;
    }
};

// The names that assentd uses in its messages. Like the log level, they apply to the whole process,
// and no decision may depend on them. Clients use Participants::names. All functions are
// thread-safe.
class LocalNames {
  public:
    static void set(Names names) {
        const std::lock_guard lock(mutex_);
        names_ = std::move(names);
    }
    static Names get() {
        const std::lock_guard lock(mutex_);
        return names_;
    }

  private:
    static inline std::mutex mutex_;
    static inline Names names_;
};

// Returns Names::name() according to the LocalNames.
inline std::string node_name(uint32_t node) { return LocalNames::get().name(node); }

}  // namespace assent::status
