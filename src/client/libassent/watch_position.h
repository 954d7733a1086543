// The position of a watch, and its text form, which programs store in order to resume the watch.
#pragma once

#include <array>
#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "proto/client.pb.h"

namespace assent::lib {

struct WatchPosition {
    // The next index to report. If it is 0, the watch starts at the current end of the history.
    uint64_t from = 0;
    // See WatchRequest.seen_from in client.proto.
    uint64_t seen_from = 0;
    // The KeyChange.ordinal of the last reported change of the write at index `from`, or 0.
    uint64_t ordinal = 0;
    // The fields of the newest HistoryPoint that the daemon has sent; all 0 if there is none.
    uint64_t index = 0;
    uint64_t epoch = 0;
    uint64_t digest = 0;
    uint64_t epoch_digest = 0;
    uint64_t cluster = 0;

    bool operator==(const WatchPosition&) const = default;

    // Returns the position that follows the state at index `read_index`. `point` is the Reply.point
    // of the read.
    static WatchPosition after_read(uint64_t read_index, const pb::HistoryPoint& point) {
        WatchPosition position{.from = read_index + 1};
        position.set_point(point);
        return position;
    }

    void set_point(const pb::HistoryPoint& point) {
        index = point.index();
        epoch = point.epoch();
        digest = point.digest();
        epoch_digest = point.epoch_digest();
        cluster = point.cluster();
    }

    // Moves the position past index `reported`, unless it is already past that index.
    void advance_past(uint64_t reported) {
        if (reported < from) return;
        from = reported + 1;
        ordinal = 0;
    }

    // Returns `from` in decimal, followed by the other fields in hexadecimal, each after a hyphen.
    std::string to_text() const {
        std::string text = std::to_string(from);
        for (const auto field : hex_fields()) {
            std::array<char, 16> digits{};
            text += '-';
            text.append(digits.data(),
                        std::to_chars(digits.begin(), digits.end(), this->*field, 16).ptr);
        }
        return text + 'z';  // shows that the text was not truncated
    }

    // Accepts the result of to_text(), or a decimal index.
    static std::optional<WatchPosition> parse(std::string_view text) {
        WatchPosition position;
        const auto read_number = [&text](uint64_t& number, int base) {
            const auto [end, error] =
                std::from_chars(text.data(), text.data() + text.size(), number, base);
            text.remove_prefix(size_t(end - text.data()));
            return error == std::errc();
        };
        if (!read_number(position.from, 10)) return {};
        if (text.empty()) return position;
        for (const auto field : hex_fields()) {
            if (!text.starts_with('-')) return {};
            text.remove_prefix(1);
            if (!read_number(position.*field, 16)) return {};
        }
        if (text != "z" || !position.from) return {};
        return position;
    }

  private:
    static constexpr std::array<uint64_t WatchPosition::*, 7> hex_fields() {
        return {&WatchPosition::seen_from, &WatchPosition::ordinal, &WatchPosition::index,
                &WatchPosition::epoch,     &WatchPosition::digest,  &WatchPosition::epoch_digest,
                &WatchPosition::cluster};
    }
};

}  // namespace assent::lib
