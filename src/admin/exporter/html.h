// Builds HTML safely. Markup has its own type, and html() escapes every argument that is a plain
// string, so that a caller cannot forget to escape text.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>
#include <type_traits>

namespace assent::exporter {

struct Html {
    std::string markup;
    void operator+=(const Html& other) { markup += other.markup; }
};

// Escapes `text` for use in element content or in a quoted attribute value. Control characters
// become spaces.
inline std::string escape_html(std::string_view text) {
    std::string out;
    for (const char c : text) {
        switch (c) {
            case '&': out += "&amp;"; break;
            case '<': out += "&lt;"; break;
            case '>': out += "&gt;"; break;
            case '"': out += "&quot;"; break;
            case '\'': out += "&#39;"; break;
            default: out += static_cast<unsigned char>(c) < ' ' ? ' ' : c;
        }
    }
    return out;
}

inline std::string as_markup(const Html& part) { return part.markup; }
inline std::string as_markup(std::string_view text) { return escape_html(text); }
template <typename T> std::enable_if_t<std::is_arithmetic_v<T>, T> as_markup(T number) {
    return number;
}

// Formats like fmt::format(). String arguments are escaped; Html arguments and numbers are inserted
// unchanged.
template <typename... T>
Html html(fmt::format_string<decltype(as_markup(std::declval<const T&>()))...> pattern,
          const T&... parts) {
    return {fmt::format(pattern, as_markup(parts)...)};
}

}  // namespace assent::exporter
