#include "etcd/api/watch_events.h"

#include <algorithm>

#include "common/codec/field_writer.h"

namespace assent::etcd {
namespace {

constexpr size_t kWatchEventsPerChunk = 2048;

bool is_watched(const WatchSelection& selection, const Record& record) {
    return record.key >= selection.first && (selection.end.empty() || record.key < selection.end) &&
           (record.is_deletion() ? selection.has_deletes : selection.has_puts);
}

// Returns the version of the event's key at the preceding revision, or null. It differs from
// Event::previous if one transaction changes the key twice.
const RecordPtr& find_previous_version(std::deque<Event>::const_iterator event) {
    while (event->previous && event->previous->mod_revision == event->record->mod_revision)
        event -= event->record->sub_revision - event->previous->sub_revision;
    return event->previous;
}

// An event that a watcher receives. `previous` is null unless it is sent too. `Pointer` is a plain
// pointer on the loop's thread, which saves counting references, and otherwise a RecordPtr.
template <typename Pointer> struct SelectedEvent {
    Pointer record;
    Pointer previous;
};

size_t estimate_event_bytes(const Record& record) {
    return 32 + record.key.size() + record.value_size;
}

// Passes the record and the previous record of each event of a chunk to `add`, and sets the chunk's
// `next_revision` and `is_too_large`. Returns false as soon as `add` does.
bool select_events(const std::deque<Event>& source, const WatchSelection& selection,
                   const ChunkBounds& bounds, WatchChunk& chunk, const auto& add) {
    static const RecordPtr none;
    auto [revision, last_revision, max_bytes, compaction] = bounds;
    size_t examined = 0, bytes = 0;
    const auto end = source.end();
    auto event = std::ranges::lower_bound(source, bounds.revision, {}, &Event::revision);
    for (; event != end; ++event, ++examined) {
        const Record& record = *event->record;
        if (record.mod_revision > last_revision) break;
        if (record.mod_revision != revision &&
            (bytes >= max_bytes || examined >= kWatchEventsPerChunk)) {
            last_revision = revision;
            break;
        }
        revision = record.mod_revision;
        if (!is_watched(selection, record)) continue;
        const RecordPtr& previous = selection.has_previous ? find_previous_version(event) : none;
        if (!add(event->record, previous)) return false;
        bytes += estimate_event_bytes(record) + (previous ? estimate_event_bytes(*previous) : 0);
        if (bytes > kMaxWatchChunkBytes) {
            chunk.is_too_large = true;
            last_revision = revision;
            break;
        }
    }
    chunk.next_revision = last_revision + 1;
    return true;
}

// Appends the events to the chunk. Returns false if `get_value` returns null for a record.
bool encode_events(const auto& events, const auto& get_value, WatchChunk& chunk) {
    if (chunk.is_too_large) return true;
    const auto copy = [&get_value](const Record& record, pb::KeyValue& kv) {
        const Value value = get_value(record);
        record.copy_to(kv);
        if (value) kv.set_value(*value);
        return value != nullptr;
    };
    // The strings of this message keep their capacity from one event to the next.
    pb::Event message;
    for (const auto& [record, previous] : events) {
        message.set_type(record->is_deletion() ? pb::Event::DELETE : pb::Event::PUT);
        if (!previous) message.clear_prev_kv();
        if (!copy(*record, *message.mutable_kv())) return false;
        if (previous && !copy(*previous, *message.mutable_prev_kv())) return false;
        wire::append_message(pb::WatchResponse::kEventsFieldNumber, message, chunk.bytes);
        chunk.event_ends.push_back(chunk.bytes.size());
    }
    return true;
}

}  // namespace

WatchSelection::WatchSelection(const pb::WatchCreateRequest& request)
    : first(request.key()), end(request.range_end()), has_previous(request.prev_kv()) {
    if (first.empty()) first.push_back('\0');
    if (end.empty()) {
        end = first + '\0';
    } else if (end == std::string_view("\0", 1)) {
        end.clear();
    }
    for (const int filter : request.filters()) {
        if (filter == pb::WatchCreateRequest::NOPUT) has_puts = false;
        if (filter == pb::WatchCreateRequest::NODELETE) has_deletes = false;
    }
}

std::optional<WatchChunk> read_quick_chunk(const Store& store, const std::deque<Event>& source,
                                           const WatchSelection& selection,
                                           const ChunkBounds& bounds) {
    WatchChunk chunk;
    std::vector<SelectedEvent<const Record*>> events;
    const auto add = [&events](const RecordPtr& record, const RecordPtr& previous) {
        events.push_back({record.get(), previous.get()});
        return events.size() <= 2 * kWatchEventsPerChunk;
    };
    const auto find_value = [&store](const Record& record) { return store.values().find(record); };
    if (!select_events(source, selection, bounds, chunk, add)) return {};
    if (!encode_events(events, find_value, chunk)) return {};
    return chunk;
}

std::function<WatchChunk()> prepare_chunk(const Store& store, const std::deque<Event>& source,
                                          const WatchSelection& selection,
                                          const ChunkBounds& bounds) {
    WatchChunk chunk;
    std::vector<SelectedEvent<RecordPtr>> events;
    select_events(source, selection, bounds, chunk,
                  [&events](const RecordPtr& record, const RecordPtr& previous) {
                      events.push_back({record, previous});
                      return true;
                  });
    return [chunk, events = std::move(events), values = store.peek().values]() mutable {
        const auto read = [&values](const Record& record) {
            return values->read_and_cache(record);
        };
        encode_events(std::exchange(events, {}), read, chunk);
        return std::move(chunk);
    };
}

}  // namespace assent::etcd
