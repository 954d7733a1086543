#include "machine/calls/times.h"

#include <fmt/format.h>

#include <cctype>
#include <chrono>

namespace assent::calls {
namespace {

using Wide = __int128_t;

constexpr int64_t kSecondNs = 1'000'000'000;
constexpr int64_t kMinuteNs = 60 * kSecondNs;
constexpr int64_t kHourNs = 60 * kMinuteNs;
constexpr int64_t kDayNs = 24 * kHourNs;
// The calendar repeats after this period, which extends std::chrono beyond the year 32767.
constexpr int kCycleYears = 400;
constexpr Wide kCycleNs = Wide{146'097} * kDayNs;

std::string print_fraction(Wide nanoseconds) {
    const std::string text = fmt::format(".{:09}", int64_t(nanoseconds % kSecondNs));
    return text.substr(0, text.find_last_not_of(".0") + 1);
}

// Reads a time or a duration as nanoseconds. The limits on the digits prevent an overflow.
class TimeParser {
  public:
    explicit TimeParser(std::string_view text) : rest_(text) {}

    // Returns whether the whole text has been read without an error.
    bool is_valid() const { return is_valid_ && rest_.empty(); }

    Wide read_time() {
        const Wide year = skip('-')   ? -read_digits(6, 17)
                          : skip('+') ? read_digits(6, 17)
                                      : read_digits(4, 4);
        const int month = read_part('-', 12), day = read_part('-', 31);
        const auto date = std::chrono::year(int(year % kCycleYears)) / month / day;
        require(date.ok());
        Wide total = year / kCycleYears * kCycleNs +
                     Wide{std::chrono::sys_days(date).time_since_epoch().count()} * kDayNs;
        total += read_hour_and_minute(rest_.starts_with(' ') ? ' ' : 'T');
        total += read_part(':', 59) * kSecondNs;
        total += read_fraction();
        if (skip('Z')) return total;
        return rest_.starts_with('-') ? total + read_hour_and_minute('-')
                                      : total - read_hour_and_minute('+');
    }

    // Years and months are refused, because their lengths vary.
    Wide read_duration() {
        const int sign = skip('-') ? -1 : 1;
        require(skip('P') && !rest_.empty());
        Wide total = read_component('W', 7 * kDayNs, 20);
        total += read_component('D', kDayNs, 20);
        if (!skip('T')) return sign * total;
        require(!rest_.empty());
        total += read_component('H', kHourNs, 20);
        total += read_component('M', kMinuteNs, 20);
        return sign * (total + read_component('S', kSecondNs, 25));
    }

  private:
    void require(bool condition) { is_valid_ = is_valid_ && condition; }
    bool has_digit() const { return !rest_.empty() && std::isdigit(uint8_t(rest_[0])); }

    bool skip(char expected) {
        if (rest_.empty() || std::toupper(uint8_t(rest_[0])) != expected) return false;
        rest_.remove_prefix(1);
        return true;
    }

    Wide read_digits(int min_count, int max_count) {
        Wide number = 0;
        int count = 0;
        for (; count < max_count && has_digit(); ++count, rest_.remove_prefix(1))
            number = 10 * number + (rest_[0] - '0');
        require(count >= min_count);
        return number;
    }

    int read_part(char separator, int max) {
        require(skip(separator));
        const int number = int(read_digits(2, 2));
        require(number <= max);
        return number;
    }

    Wide read_hour_and_minute(char separator) {
        const int hour = read_part(separator, 23);
        return hour * kHourNs + read_part(':', 59) * kMinuteNs;
    }

    // Returns the optional fraction in billionths.
    Wide read_fraction() {
        if (!skip('.')) return 0;
        require(has_digit());
        Wide fraction = 0;
        for (int i = 0; i < 9; ++i) fraction = 10 * fraction + read_digits(0, 1);
        while (skip('0')) continue;
        return fraction;
    }

    // Returns 0 and consumes nothing if the next component has another designator.
    Wide read_component(char designator, int64_t unit_ns, int max_digits) {
        const TimeParser start = *this;
        const Wide whole = read_digits(1, max_digits), fraction = read_fraction();
        if (skip(designator)) return whole * unit_ns + fraction * (unit_ns / kSecondNs);
        *this = start;
        return 0;
    }

    std::string_view rest_;
    bool is_valid_ = true;
};

}  // namespace

std::string TimeFormat::print(Wide count) const {
    const Wide total = count * unit_ns;
    if (is_duration) {
        const Wide length = total < 0 ? -total : total;
        return fmt::format("{}PT{}{}S", total < 0 ? "-" : "", length / kSecondNs,
                           print_fraction(length));
    }
    const Wide in_cycle = (total % kCycleNs + kCycleNs) % kCycleNs;
    const std::chrono::year_month_day date{
        std::chrono::sys_days(std::chrono::days(int(in_cycle / kDayNs)))};
    const int64_t year = int64_t((total - in_cycle) / kCycleNs) * kCycleYears + int(date.year());
    const int second = int(in_cycle % kDayNs / kSecondNs);
    return (year >= 0 && year <= 9999 ? fmt::format("{:04}", year) : fmt::format("{:+07}", year)) +
           fmt::format("-{:02}-{:02}T{:02}:{:02}:{:02}{}Z", unsigned(date.month()),
                       unsigned(date.day()), second / 3600, second / 60 % 60, second % 60,
                       print_fraction(in_cycle));
}

Wide TimeFormat::parse(std::string_view text) const {
    const auto make_error = [&](std::string_view expected) {
        return schema::EncodingError(fmt::format("invalid {} '{}': expected {}",
                                                 is_duration ? "duration" : "time",
                                                 text.substr(0, 64), expected));
    };
    TimeParser parser(text);
    const Wide total = is_duration ? parser.read_duration() : parser.read_time();
    if (!parser.is_valid())
        throw make_error(is_duration ? R"(a string such as "PT60S" or "P1DT12H" (ISO 8601))"
                                     : R"(a string such as "2027-01-31T12:00:00Z" (RFC 3339))");
    const Wide count = total / unit_ns;
    if (total % unit_ns != 0) throw make_error(fmt::format("a whole number of {}", unit));
    if (count < INT64_MIN || count > UINT64_MAX)
        throw make_error(fmt::format("a number of {} that fits in 64 bits", unit));
    return count;
}

std::optional<TimeFormat> find_time_format(const schema::Type* type) {
    static constexpr std::pair<std::string_view, int64_t> kUnits[] = {
        {"nanoseconds", 1},     {"microseconds", 1000}, {"milliseconds", 1'000'000},
        {"seconds", kSecondNs}, {"minutes", kMinuteNs}, {"hours", kHourNs},
        {"days", kDayNs}};
    if (!type || type->kind != schema::Kind::integer) return std::nullopt;
    for (const auto& [unit, unit_ns] : kUnits) {
        if (!type->format.starts_with(unit)) continue;
        const std::string_view rest = std::string_view(type->format).substr(unit.size());
        if (rest.empty() || rest == " since 1970") return TimeFormat{unit, unit_ns, rest.empty()};
    }
    return std::nullopt;
}

}  // namespace assent::calls
