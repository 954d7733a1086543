#include "etcd/api/watch_events.h"

#include <google/protobuf/io/coded_stream.h>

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

// An event that a watcher receives. `previous` is null unless it is sent too.
struct SelectedEvent {
    const RecordPtr* record;
    const RecordPtr* previous;
};

size_t estimate_event_bytes(const Record& record) {
    return 32 + record.key.size() + record.value_size;
}

// Returns the events of a chunk, and sets its `next_revision` and `is_too_large`.
std::vector<SelectedEvent> select_events(const Store& store, const WatchSelection& selection,
                                         int64_t revision, int64_t last_revision, size_t max_bytes,
                                         WatchChunk& chunk) {
    std::vector<SelectedEvent> selected;
    size_t examined = 0, bytes = 0;
    const auto end = store.events().end();
    for (auto event = store.find_event(revision); event != end; ++event, ++examined) {
        const Record& record = *event->record;
        if (record.mod_revision > last_revision) break;
        if (record.mod_revision != revision &&
            (bytes >= max_bytes || examined >= kWatchEventsPerChunk)) {
            last_revision = revision;
            break;
        }
        revision = record.mod_revision;
        if (!is_watched(selection, record)) continue;
        const RecordPtr* previous =
            selection.has_previous ? &find_previous_version(event) : nullptr;
        selected.push_back({&event->record, previous && *previous ? previous : nullptr});
        bytes += estimate_event_bytes(record);
        if (selected.back().previous) bytes += estimate_event_bytes(**previous);
        if (bytes > kMaxWatchChunkBytes) {
            chunk.is_too_large = true;
            chunk.next_revision = revision + 1;
            return {};
        }
    }
    chunk.next_revision = last_revision + 1;
    return selected;
}

// Returns false if the value is not in memory.
bool copy_from_memory(const Store& store, const LoadedValues& loaded, const Record& record,
                      pb::KeyValue& kv) {
    const auto found = loaded.find(record.id);
    const Value value = found != loaded.end() ? found->second : store.values().find(record);
    if (!value) return false;
    record.copy_to(kv);
    kv.set_value(*value);
    return true;
}

void append_watch_event(const pb::Event& message, std::string& bytes) {
    using Output = google::protobuf::io::CodedOutputStream;
    constexpr uint32_t kLengthDelimited = 2;
    constexpr uint32_t kTag = pb::WatchResponse::kEventsFieldNumber << 3 | kLengthDelimited;

    const size_t size = message.ByteSizeLong();
    const size_t offset = bytes.size();
    bytes.resize(offset + Output::VarintSize32(kTag) + Output::VarintSize64(size) + size);
    auto* target = reinterpret_cast<uint8_t*>(bytes.data() + offset);
    target = Output::WriteVarint64ToArray(size, Output::WriteTagToArray(kTag, target));
    message.SerializeWithCachedSizesToArray(target);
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

WatchChunk read_watch_chunk(const Store& store, const WatchSelection& selection, int64_t revision,
                            int64_t last_revision, size_t max_bytes, const LoadedValues& loaded) {
    WatchChunk chunk;
    const auto events = select_events(store, selection, revision, last_revision, max_bytes, chunk);
    // The strings of this message keep their capacity from one event to the next.
    pb::Event message;
    for (const SelectedEvent& event : events) {
        const Record& record = **event.record;
        message.set_type(record.is_deletion() ? pb::Event::DELETE : pb::Event::PUT);
        if (!event.previous) message.clear_prev_kv();
        if (copy_from_memory(store, loaded, record, *message.mutable_kv()) &&
            (!event.previous ||
             copy_from_memory(store, loaded, **event.previous, *message.mutable_prev_kv()))) {
            append_watch_event(message, chunk.bytes);
            chunk.event_ends.push_back(chunk.bytes.size());
            continue;
        }
        // The chunk ends before the revision that is incomplete.
        chunk.next_revision = record.mod_revision;
        size_t count = chunk.event_ends.size();
        while (count > 0 && (*events[count - 1].record)->mod_revision == record.mod_revision)
            --count;
        chunk.event_ends.resize(count);
        chunk.bytes.resize(count > 0 ? chunk.event_ends.back() : 0);
        if (count > 0) break;
        for (const SelectedEvent& needed : events) {
            chunk.needed.push_back(*needed.record);
            if (needed.previous) chunk.needed.push_back(*needed.previous);
        }
        break;
    }
    return chunk;
}

std::deque<Event>::const_iterator find_uncollected_events(const Store& store, int64_t revision) {
    const std::deque<Event>& events = store.events();
    int64_t expected = store.revision();
    for (auto event = events.end(); event != events.begin();) {
        const Record& record = *(--event)->record;
        // An import or a restore leaves a revision without events, and must end every watcher.
        if (record.mod_revision != expected) break;
        if (record.sub_revision == 0 && expected-- == revision) return event;
    }
    return events.end();
}

}  // namespace assent::etcd
