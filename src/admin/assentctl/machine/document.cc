#include "admin/assentctl/machine/document.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <map>

#include "common/base/unknown_format.h"
#include "machine/calls/json.h"
#include "machine/runtime/framing.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/protocol.h"

namespace assent::ctl::inspection {
namespace {

using detail::Item;
using detail::Reader;
using detail::Writer;

// Returns `writer`, so that the value can follow in the same statement.
Writer& write_key(Writer& writer, std::string_view key) {
    writer.write_string(key);
    return writer;
}

void write_encoded(Writer& writer, std::string_view value) {
    Reader reader(value);
    writer.buffer() += reader.skip();
    reader.require_end();
}

void write_timers(Writer& writer, const pb::MachineState& state) {
    const uint64_t now_us = state.has_clock() ? state.clock().timer_us() : state.time_us();
    writer.begin_map(size_t(state.timers_size()));
    for (const pb::MachineState::Timer& timer : state.timers()) {
        write_key(writer, timer.name()).begin_map(timer.period_us() ? 4 : 3);
        write_key(writer, "delay_us").write_signed(int64_t(timer.due_us() - now_us));
        if (timer.period_us()) write_key(writer, "period_us").write_unsigned(timer.period_us());
        write_key(writer, "method").write_string(timer.call().method());
        write_encoded(write_key(writer, "arguments"), timer.call().arguments());
    }
}

void write_members(Writer& writer, const pb::MachineState& state) {
    writer.begin_map(size_t(state.members_size()));
    for (const pb::MachineState::Member& member : state.members()) {
        writer.write_unsigned(member.client());
        writer.begin_map(2);
        write_key(writer, "node").write_unsigned(member.node());
        write_key(writer, "is_replica").write_bool(member.replica());
    }
}

class DocumentComparer {
  public:
    explicit DocumentComparer(size_t limit) : limit_(limit) {}

    void compare(std::string_view first, std::string_view second, const std::string& path) {
        if (first == second || differences.size() >= limit_) return;
        const Item::Type type = first.empty() ? Item::kNil : Reader(first).peek_type();
        if ((type != Item::kArray && type != Item::kMap) || second.empty() ||
            Reader(second).peek_type() != type)
            return differences.push_back({path, print(first), print(second)});
        const detail::Nesting nesting(depth_);
        if (type == Item::kArray) {
            compare_arrays(Reader(first), Reader(second), path);
        } else {
            compare_maps(Reader(first), Reader(second), path);
        }
    }

    std::vector<Difference> differences;

  private:
    static std::string print(std::string_view value) {
        if (value.empty()) return {};
        Result<std::string> text = calls::format_value(value);
        if (!text) throw detail::EncodingError(text.error());
        return std::move(*text);
    }

    // Returns the path of a map's element in the notation of jq(1).
    static std::string extend_path(const std::string& path, std::string_view key) {
        const Item item = Reader(key).read();
        const auto is_letter = [](char c) { return std::isalpha(uint8_t(c)) || c == '_'; };
        const bool is_name = item.type == Item::kString && !item.bytes.empty() &&
                             std::ranges::all_of(item.bytes, is_letter);
        return is_name ? fmt::format("{}.{}", path, item.bytes)
                       : fmt::format("{}[{}]", path, print(key));
    }

    void compare_arrays(Reader first, Reader second, const std::string& path) {
        const uint64_t first_count = first.read().number, second_count = second.read().number;
        for (size_t i = 0; i < std::max(first_count, second_count); ++i) {
            const std::string_view left = i < first_count ? first.skip() : "";
            const std::string_view right = i < second_count ? second.skip() : "";
            if (left != right) compare(left, right, fmt::format("{}[{}]", path, i));
        }
    }

    // Python's dictionaries keep their order, so equal entries in another order are a difference.
    void compare_maps(Reader first, Reader second, const std::string& path) {
        std::map<std::string_view, std::pair<std::string_view, std::string_view>> values;
        std::vector<std::string_view> first_keys, second_keys;
        for (uint64_t count = first.read().number; count > 0; --count) {
            auto& pair = values[first_keys.emplace_back(first.skip())];
            pair.first = first.skip();
        }
        for (uint64_t count = second.read().number; count > 0; --count) {
            auto& pair = values[second_keys.emplace_back(second.skip())];
            pair.second = second.skip();
        }
        const size_t earlier_count = differences.size();
        for (const auto& [key, pair] : values) {
            if (pair.first != pair.second) compare(pair.first, pair.second, extend_path(path, key));
        }
        if (differences.size() > earlier_count) return;
        const auto [left, right] = std::ranges::mismatch(first_keys, second_keys);
        differences.push_back({fmt::format("{} (key {})", path, left - first_keys.begin()),
                               left == first_keys.end() ? "" : print(*left),
                               right == second_keys.end() ? "" : print(*right)});
    }

    const size_t limit_;
    int depth_ = 0;
};

}  // namespace

Result<std::string> make_document(std::string_view checkpoint) try {
    std::string_view body = checkpoint.substr(0, checkpoint.size() - machine::kChecksumBytes);
    pb::CheckpointHeader header;
    pb::MachineState state;
    if (!checkpoint.starts_with(machine::kCheckpointMagic))
        return Error{"it is not the state of a state machine"};
    if (machine::decode_u64(body.data() + body.size()) != machine::hash_bytes(body))
        return Error{"its checksum is wrong"};
    if (!machine::take_checkpoint_header(body, header) || !machine::take_message(body, state))
        return Error{"it is malformed"};
    if (state.format() != machine::kStateFormat)
        return Error{describe_unknown_format("it", state.format(), machine::kStateFormat)};
    Writer writer;
    writer.begin_map(10);
    write_key(writer, "schema").write_unsigned(1);
    write_key(writer, "group").write_string(header.group());
    write_key(writer, "index").write_unsigned(header.index());
    write_key(writer, "time_us").write_unsigned(state.time_us());
    write_key(writer, "version").write_unsigned(state.version());
    write_key(writer, "fencing_number").write_unsigned(state.fencing_number());
    int64_t key_count = 0;
    for (const pb::MachineState::Keys& keys : state.keys()) key_count += keys.result_sizes_size();
    write_key(writer, "idempotency_keys").write_signed(key_count);
    write_members(write_key(writer, "members"), state);
    write_timers(write_key(writer, "timers"), state);
    write_encoded(write_key(writer, "state"), body);
    return std::move(writer.buffer());
} catch (const detail::EncodingError& error) {
    return Error{error.what()};
}

Result<std::vector<Difference>> compare_documents(std::string_view first, std::string_view second,
                                                  size_t limit) try {
    DocumentComparer comparer(limit);
    comparer.compare(first, second, "");
    return std::move(comparer.differences);
} catch (const detail::EncodingError& error) {
    return Error{error.what()};
}

}  // namespace assent::ctl::inspection
