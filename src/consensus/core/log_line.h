// The log lines that a replica returns to its caller. They are only for human readers. If a program
// must react to a decision, report that decision in a field of Update.
#pragma once

#include <functional>
#include <string>
#include <utility>

#include "consensus/core/reason.h"
#include "consensus/core/text.h"

namespace assent {

// A format string with copies of its arguments, for example {"master {} exited", node}. Formatting
// is deferred, because the text might never be logged. An argument can be another LogText. It must
// not be a view or a pointer, except to a string literal.
class LogText {
  public:
    LogText() = default;
    template <typename... Args>
    LogText(fmt::format_string<const Args&...> text, Args... args)
        : format_([text, ... copies = std::move(args)] { return fmt::format(text, copies...); }) {}

    // Returns false if the object was default-constructed.
    explicit operator bool() const { return bool(format_); }
    std::string format() const { return format_ ? format_() : ""; }

  private:
    std::function<std::string()> format_;
};

struct LogLine {
    LogText text;
    // The line is logged at debug level instead of notice level.
    bool is_debug = false;
    // If set, its description follows the text.
    Reason reason{};
};

}  // namespace assent

template <> struct fmt::formatter<assent::LogText> : fmt::formatter<fmt::string_view> {
    auto format(const assent::LogText& text, fmt::format_context& context) const {
        return fmt::formatter<fmt::string_view>::format(text.format(), context);
    }
};
