#include "etcd/store/key_index.h"

#include <algorithm>

#include "etcd/store/checksum.h"

namespace assent::etcd {
namespace {

// A node is split when it reaches this size. Two neighbours are merged when they fill half of it.
constexpr size_t kSplitSize = 32;
// The end of a live version.
constexpr int64_t kNeverReplaced = INT64_MAX;
// A revision that is lower than those of all versions.
constexpr int64_t kBeforeAllRevisions = -1;

// Moves the elements from `position` on to the end of `to`.
template <typename Element>
void move_tail(std::vector<Element>& from, size_t position, std::vector<Element>& to) {
    const auto tail = from.begin() + static_cast<ptrdiff_t>(std::min(position, from.size()));
    to.insert(to.end(), std::make_move_iterator(tail), std::make_move_iterator(from.end()));
    from.erase(tail, from.end());
}

}  // namespace

// A leaf has only versions, and every other node has only children. Only the root can be empty.
struct KeyView::Node {
    uint64_t generation = 0;
    std::vector<Version> versions;
    std::vector<Branch> children;

    bool is_leaf() const { return children.empty(); }
    size_t size() const { return versions.size() + children.size(); }

    // Returns the index of the child that contains `position`, which it makes relative to that
    // child. The last child also contains the position after its end.
    size_t select_child(size_t& position) const {
        size_t index = 0;
        for (; index + 1 < children.size() && position >= children[index].version_count; ++index)
            position -= children[index].version_count;
        return index;
    }
};

// ---- Reading

KeyView::Place KeyView::locate(std::string_view key, int64_t revision) const {
    const auto precedes = [&](const Record& record) {
        const int order = std::string_view(record.key).compare(key);
        return order < 0 || (order == 0 && record.mod_revision <= revision);
    };
    Place place;
    const Node* node = root_.node.get();
    while (!node->is_leaf()) {
        const auto child =
            std::partition_point(node->children.begin() + 1, node->children.end(),
                                 [&](const Branch& branch) { return precedes(*branch.first); }) -
            1;
        for (auto other = node->children.begin(); other != child; ++other)
            place.position += other->version_count;
        node = child->node.get();
    }
    const auto after = std::ranges::partition_point(node->versions, [&](const Version& version) {
        return precedes(*version.record);
    });
    place.position += static_cast<size_t>(after - node->versions.begin());
    if (after != node->versions.begin() && after[-1].record->key == key) place.version = &after[-1];
    return place;
}

KeyView::Span KeyView::locate(KeyRange range) const {
    const size_t begin = locate(range.first, kBeforeAllRevisions).position;
    if (range.is_unbounded()) return {begin, root_.version_count};
    if (range.end.empty()) return {begin, locate(range.first, kNewest).position};
    return {begin, std::max(begin, locate(range.end, kBeforeAllRevisions).position)};
}

RecordPtr KeyView::find(std::string_view key, int64_t revision) const {
    const Version* version = locate(key, revision).version;
    return version && version->is_visible_at(revision) ? version->record : nullptr;
}

bool KeyView::visit(KeyRange range, int64_t revision, Direction direction,
                    const Visitor& visitor) const {
    if (!range.end.empty()) return visit(root_, 0, locate(range), revision, direction, visitor);
    const RecordPtr record = find(range.first, revision);
    return !record || visitor(record);
}

// `start` is the position of the branch's first version.
bool KeyView::visit(const Branch& branch, size_t start, Span span, int64_t revision,
                    Direction direction, const Visitor& visitor) {
    const bool has_ended = branch.live_count == 0 && branch.changed_revision <= revision;
    if (start >= span.end || start + branch.version_count <= span.begin || has_ended ||
        revision < branch.oldest_revision)
        return true;
    const Node& node = *branch.node;
    const bool is_ascending = direction == Direction::ascending;
    size_t edge = is_ascending ? start : start + branch.version_count;
    for (size_t step = 0; step < node.size(); ++step) {
        const size_t index = is_ascending ? step : node.size() - 1 - step;
        if (node.is_leaf()) {
            const Version& version = node.versions[index];
            const bool is_selected = start + index >= span.begin && start + index < span.end;
            if (is_selected && version.is_visible_at(revision) && !visitor(version.record))
                return false;
            continue;
        }
        const Branch& child = node.children[index];
        if (!is_ascending) edge -= child.version_count;
        if (!visit(child, edge, span, revision, direction, visitor)) return false;
        if (is_ascending) edge += child.version_count;
    }
    return true;
}

size_t KeyView::count_keys(KeyRange range, int64_t revision) const {
    if (range.end.empty()) return find(range.first, revision) ? 1 : 0;
    return count_keys(root_, 0, locate(range), revision);
}

size_t KeyView::count_keys(const Branch& branch, size_t start, Span span, int64_t revision) {
    const size_t end = start + branch.version_count;
    if (start >= span.end || end <= span.begin || revision < branch.oldest_revision) return 0;
    if (start >= span.begin && end <= span.end && branch.changed_revision <= revision)
        return branch.live_count;
    size_t count = 0;
    for (const Version& version : branch.node->versions) {
        count += start >= span.begin && start < span.end && version.is_visible_at(revision);
        ++start;
    }
    for (const Branch& child : branch.node->children) {
        count += count_keys(child, start, span, revision);
        start += child.version_count;
    }
    return count;
}

size_t KeyView::count_versions(KeyRange range) const {
    const Span span = locate(range);
    return span.end - span.begin;
}

void KeyView::visit_versions(const std::function<void(const Version&)>& visitor) const {
    for (std::vector<const Node*> nodes{root_.node.get()}; !nodes.empty();) {
        const Node& node = *nodes.back();
        nodes.pop_back();
        for (const Version& version : node.versions) visitor(version);
        for (const Branch& child : node.children) nodes.push_back(child.node.get());
    }
}

// ---- Changing the tree

struct KeyIndex::Effect {
    int version_change = 0;
    int live_change = 0;
    int64_t oldest_revision = INT64_MAX;
    int64_t changed_revision = 0;
};

KeyIndex::KeyIndex() { root_.node = std::make_shared<Node>(); }

KeyView KeyIndex::freeze() const {
    ++generation_;
    return *this;
}

KeyView::Node& KeyIndex::make_writable(Branch& branch) {
    if (branch.node->generation != generation_) {
        branch.node = std::make_shared<Node>(*branch.node);
        branch.node->generation = generation_;
    }
    return *branch.node;
}

void KeyIndex::summarize(Branch& branch) {
    branch = {std::move(branch.node)};
    const Node& node = *branch.node;
    for (const Version& version : node.versions) {
        const bool is_live = version.until == kNeverReplaced;
        if (branch.version_count++ == 0) branch.first = version.record.get();
        branch.live_count += is_live;
        branch.oldest_revision = std::min(branch.oldest_revision, version.from);
        branch.changed_revision =
            std::max(branch.changed_revision, is_live ? version.from : version.until);
    }
    for (const Branch& child : node.children) {
        if (!branch.first) branch.first = child.first;
        branch.version_count += child.version_count;
        branch.live_count += child.live_count;
        branch.oldest_revision = std::min(branch.oldest_revision, child.oldest_revision);
        branch.changed_revision = std::max(branch.changed_revision, child.changed_revision);
    }
}

// Splits, removes or merges a child that has just been changed.
void KeyIndex::rebalance(Node& parent, size_t child) {
    std::vector<Branch>& children = parent.children;
    const auto at = [&children](size_t index) {
        return children.begin() + static_cast<ptrdiff_t>(index);
    };
    const auto move_entries = [](Node& from, size_t position, Node& to) {
        move_tail(from.versions, position, to.versions);
        move_tail(from.children, position, to.children);
    };
    const size_t size = children[child].node->size();
    if (size >= kSplitSize) {
        Branch sibling{std::make_shared<Node>(Node{generation_, {}, {}})};
        move_entries(*children[child].node, size / 2, *sibling.node);
        summarize(children[child]);
        summarize(sibling);
        children.insert(at(child + 1), std::move(sibling));
    } else if (size == 0) {
        children.erase(at(child));
    } else if (size < kSplitSize / 2 && children.size() > 1) {
        const size_t left = child > 0 ? child - 1 : 0;
        if (children[left].node->size() + children[left + 1].node->size() > kSplitSize / 2) return;
        move_entries(make_writable(children[left + 1]), 0, make_writable(children[left]));
        summarize(children[left]);
        children.erase(at(left + 1));
    }
}

template <typename Change>
KeyIndex::Effect KeyIndex::change_leaf(Branch& branch, size_t position, const Change& change) {
    Node& node = make_writable(branch);
    Effect effect;
    if (node.is_leaf()) {
        effect = change(node.versions, node.versions.begin() + static_cast<ptrdiff_t>(position));
    } else {
        const size_t child = node.select_child(position);
        effect = change_leaf(node.children[child], position, change);
        if (effect.version_change != 0) rebalance(node, child);
    }
    branch.first = !node.is_leaf()          ? node.children[0].first
                   : !node.versions.empty() ? node.versions[0].record.get()
                                            : nullptr;
    branch.version_count += static_cast<size_t>(effect.version_change);
    branch.live_count += static_cast<size_t>(effect.live_change);
    branch.oldest_revision = std::min(branch.oldest_revision, effect.oldest_revision);
    branch.changed_revision = std::max(branch.changed_revision, effect.changed_revision);
    return effect;
}

template <typename Change> void KeyIndex::change_leaf(size_t position, const Change& change) {
    change_leaf(root_, position, change);
    if (root_.node->size() >= kSplitSize) {
        root_.node = std::make_shared<Node>(Node{generation_, {}, {root_}});
        rebalance(*root_.node, 0);
    }
    while (root_.node->children.size() == 1) root_ = Branch(root_.node->children[0]);
}

void KeyIndex::count_live(const Record& record, int sign) {
    live_bytes_ += static_cast<uint64_t>(sign) * measure_record(record);
    live_digest_ += static_cast<uint64_t>(sign) * hash_record(record);
}

void KeyIndex::insert_at(size_t position, Version version) {
    const Effect effect{1, version.until == kNeverReplaced, version.from, version.from};
    if (effect.live_change != 0) count_live(*version.record, 1);
    change_leaf(position, [&](std::vector<Version>& versions, auto place) {
        versions.insert(place, std::move(version));
        return effect;
    });
}

RecordPtr KeyIndex::erase_at(size_t position) {
    RecordPtr record;
    change_leaf(position, [&](std::vector<Version>& versions, auto place) {
        const bool was_live = place->until == kNeverReplaced;
        record = std::move(place->record);
        if (was_live) count_live(*record, -1);
        versions.erase(place);
        return Effect{-1, was_live ? -1 : 0};
    });
    return record;
}

// Ends a live version, or makes a replaced version live again.
void KeyIndex::set_end(size_t position, int64_t until) {
    const bool is_live = until == kNeverReplaced;
    const Effect effect{0, is_live ? 1 : -1, INT64_MAX, is_live ? 0 : until};
    change_leaf(position, [&](std::vector<Version>&, auto place) {
        place->until = until;
        count_live(*place->record, effect.live_change);
        return effect;
    });
}

const KeyView::Version* KeyIndex::find_at(size_t position, std::string_view key) const {
    if (position >= root_.version_count) return nullptr;
    const Node* node = root_.node.get();
    while (!node->is_leaf()) node = node->children[node->select_child(position)].node.get();
    const Version& version = node->versions[position];
    return version.record->key == key ? &version : nullptr;
}

// ---- Changing keys

RecordPtr KeyIndex::append(RecordPtr record) {
    const int64_t revision = record->mod_revision;
    const Place place = locate(record->key, kNewest);
    RecordPtr previous;
    if (place.version && place.version->until == kNeverReplaced) {
        previous = place.version->record;
        set_end(place.position - 1, revision);
    }
    const int64_t until = record->is_deletion() ? revision : kNeverReplaced;
    insert_at(place.position, {std::move(record), revision, until});
    return previous;
}

void KeyIndex::remove_newest(std::string_view key) {
    const RecordPtr removed = erase_at(locate(key, kNewest).position - 1);
    const Place place = locate(key, kNewest);
    if (place.version && !place.version->record->is_deletion())
        set_end(place.position - 1, kNeverReplaced);
}

RecordPtr KeyIndex::remove_obsolete(std::string_view key, int64_t compact_revision) {
    const size_t position = locate(key, kBeforeAllRevisions).position;
    const Version* oldest = find_at(position, key);
    const bool is_obsolete =
        oldest && oldest->from < compact_revision && oldest->until <= compact_revision;
    return is_obsolete ? erase_at(position) : nullptr;
}

RecordPtr KeyIndex::remove_oldest(std::string_view key) {
    const size_t position = locate(key, kBeforeAllRevisions).position;
    return find_at(position, key) ? erase_at(position) : nullptr;
}

}  // namespace assent::etcd
