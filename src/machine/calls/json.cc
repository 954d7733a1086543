#include "machine/calls/json.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <map>
#include <nlohmann/json.hpp>
#include <ranges>
#include <set>

#include "common/base/base64.h"
#include "machine/calls/times.h"

namespace assent::calls {
namespace {

using detail::EncodingError;
using detail::Item;
using detail::Reader;
using schema::Kind;
using schema::Type;
using Json = nlohmann::json;

constexpr const char* kBytesKey = "bytes_b64";

// These functions accept null, and return null for a part that the type lacks.
bool has_kind(const Type* type, Kind kind) { return type && type->kind == kind; }
const Type* find_field_type(const Type* type, std::string_view name) {
    const schema::Field* field = type ? type->find_field(name) : nullptr;
    return field ? field->type : nullptr;
}

// ---- From JSON

// A JSON value whose objects keep their order. nlohmann::ordered_json is not used, because it takes
// quadratic time for a large object.
struct Node {
    // A scalar, or an empty array or object.
    Json value;
    // The key, if the node is a member of an object.
    std::string key{};
    std::vector<Node> children{};
};

class NodeBuilder final : public nlohmann::json_sax<Json> {
  public:
    Node take_root() { return std::move(open_[0].children[0]); }

    bool null() override { return add(nullptr); }
    bool boolean(bool value) override { return add(value); }
    bool number_integer(int64_t value) override { return add(value); }
    bool number_unsigned(uint64_t value) override { return add(value); }
    bool number_float(double value, const std::string&) override { return add(value); }
    bool string(std::string& value) override { return add(std::move(value)); }
    bool binary(binary_t&) override { return false; }
    bool start_object(size_t) override { return open(Json::object()); }
    bool start_array(size_t) override { return open(Json::array()); }
    bool end_array() override { return close(); }

    bool key(std::string& text) override {
        key_ = std::move(text);
        return true;
    }

    bool end_object() override {
        std::set<std::string_view> keys;
        for (const Node& member : open_.back().children) {
            if (keys.insert(member.key).second) continue;
            throw EncodingError(fmt::format("an object has the key {} twice",
                                            quote_text(member.key.substr(0, 64))));
        }
        return close();
    }

    bool parse_error(size_t, const std::string&, const Json::exception& error) override {
        // The message starts with the name of the exception, and can end with the whole input.
        constexpr size_t kMaxMessageBytes = 200;
        const std::string_view message = error.what();
        throw EncodingError(std::string(message.substr(message.find(' ') + 1, kMaxMessageBytes)));
    }

  private:
    bool add(Json value) {
        open_.back().children.push_back({std::move(value), std::exchange(key_, {})});
        return true;
    }

    bool open(Json container) {
        if (std::ssize(open_) > kMaxArgumentDepth)
            throw EncodingError(fmt::format("more than {} levels of nesting", kMaxArgumentDepth));
        open_.push_back({std::move(container), std::exchange(key_, {})});
        return true;
    }

    bool close() {
        open_[open_.size() - 2].children.push_back(std::move(open_.back()));
        open_.pop_back();
        return true;
    }

    // The parent of the root, followed by the unfinished arrays and objects.
    std::vector<Node> open_ = std::vector<Node>(1);
    std::string key_;
};

Node parse_json(std::string_view text) {
    NodeBuilder builder;
    Json::sax_parse(text, &builder);
    return builder.take_root();
}

bool is_binary(const Node& object) {
    return object.children.size() == 1 && object.children[0].key == kBytesKey &&
           object.children[0].value.is_string();
}

class JsonEncoder {
  public:
    std::string take_bytes() { return std::move(writer_.buffer()); }

    void write_value(const Node& node, const Type* declared) {
        const Type* type = unwrap_optional(declared);
        const Json& value = node.value;
        if (value.is_array()) {
            write_array(node.children, type);
        } else if (value.is_object()) {
            write_object(node, type);
        } else if (value.is_string()) {
            write_text(value.get_ref<const std::string&>(), type);
        } else if (value.is_number() && find_time_format(type)) {
            write_text(value.dump(), type);
        } else if (value.is_number_unsigned()) {
            writer_.write_unsigned(value);
        } else if (value.is_number_integer()) {
            writer_.write_signed(value);
        } else if (value.is_number()) {
            writer_.write_double(value);
        } else if (value.is_null()) {
            writer_.write_nil();
        } else {
            writer_.write_bool(value);
        }
    }

    // Writes the value of a parameter in a URL.
    void write_unquoted(const std::string& text, const Type* declared) {
        const Type* type = unwrap_optional(declared);
        if (declared->kind == Kind::optional && text == "null") {
            if (type->kind != Kind::string && type->kind != Kind::bytes &&
                type->kind != Kind::enumeration)
                return writer_.write_nil();
            throw EncodingError(
                "a URL cannot distinguish null from the text \"null\". Send the arguments as JSON "
                "in the body of a POST request");
        }
        const bool is_scalar =
            type->kind == Kind::floating || type->kind == Kind::bytes || is_object_key(*type);
        if (is_scalar) {
            write_text(text, type);
        } else {
            write_value(parse_json(text), type);
        }
    }

  private:
    // A plain number is accepted only for a duration in seconds, because callers would otherwise
    // have to guess the unit.
    void write_time(const std::string& text, const TimeFormat& format) {
        if (int64_t seconds = 0;
            format.is_duration && format.unit == "seconds" && parse_number(text, seconds))
            return writer_.write_signed(seconds);
        const __int128_t count = format.parse(text);
        if (count < 0) {
            writer_.write_signed(int64_t(count));
        } else {
            writer_.write_unsigned(uint64_t(count));
        }
    }

    // A number can be a string, because JSON has no other keys and JavaScript has no 64-bit
    // integers.
    void write_text(const std::string& text, const Type* type) {
        if (const auto format = find_time_format(type)) return write_time(text, *format);
        if (has_kind(type, Kind::bytes)) return writer_.write_bytes(text);
        if (has_kind(type, Kind::enumeration) && try_enumerator(text, *type)) return;
        if (has_kind(type, Kind::integer) || has_kind(type, Kind::enumeration)) {
            if (uint64_t number = 0; parse_number(text, number))
                return writer_.write_unsigned(number);
            if (int64_t number = 0; parse_number(text, number)) return writer_.write_signed(number);
        }
        if (double number = 0; has_kind(type, Kind::floating) && parse_number(text, number))
            return writer_.write_double(number);
        if (has_kind(type, Kind::enumeration) && !type->enumerators.empty()) {
            const auto names = std::views::transform(type->enumerators, &schema::Enumerator::name);
            throw EncodingError(fmt::format("{} is not one of {}", quote_text(text.substr(0, 64)),
                                            fmt::join(names, ", ")));
        }
        writer_.write_string(text);
    }

    static bool parse_number(std::string_view text, auto& number) {
        const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
        return error == std::errc() && end == text.data() + text.size();
    }

    // A value takes precedence over a name.
    bool try_enumerator(const std::string& text, const Type& type) {
        auto found = std::ranges::find_if(type.enumerators, [&text](const auto& enumerator) {
            const Item item = Reader(enumerator.value).read();
            return item.type == Item::kString && item.bytes == text;
        });
        if (found == type.enumerators.end())
            found = std::ranges::find(type.enumerators, text, &schema::Enumerator::name);
        if (found != type.enumerators.end()) writer_.buffer() += found->value;
        return found != type.enumerators.end();
    }

    void write_array(const std::vector<Node>& array, const Type* type) {
        const auto is_pair = [](const Node& item) {
            return item.value.is_array() && item.children.size() == 2;
        };
        if (has_kind(type, Kind::map) && std::ranges::all_of(array, is_pair)) {
            writer_.begin_map(array.size());
            for (const Node& pair : array) {
                write_value(pair.children[0], type->items[0]);
                write_value(pair.children[1], type->items[1]);
            }
            return;
        }
        writer_.begin_array(array.size());
        for (size_t i = 0; i < array.size(); ++i) write_value(array[i], find_item_type(type, i));
    }

    void write_object(const Node& object, const Type* type) {
        if ((has_kind(type, Kind::bytes) || has_kind(type, Kind::string)) && is_binary(object)) {
            const auto bytes =
                decode_base64(object.children[0].value.get_ref<const std::string&>());
            if (!bytes) throw EncodingError("the value of bytes_b64 is not base64");
            return writer_.write_bytes(*bytes);
        }
        const bool is_map = has_kind(type, Kind::map);
        writer_.begin_map(object.children.size());
        // The fields of a struct get their declared order, so that a retry with an idempotency key
        // has the same encoding even if the client has reordered them. Other keys keep their order.
        std::multimap<const schema::Field*, const Node*> members;
        for (const Node& member : object.children)
            members.emplace(type ? type->find_field(member.key) : nullptr, &member);
        for (const auto& [field, member] : members) {
            write_text(member->key, is_map ? unwrap_optional(type->items[0]) : nullptr);
            write_value(*member, is_map ? type->items[1] : field ? field->type : nullptr);
        }
    }

    detail::Writer writer_;
};

// Collects the arguments of a method by name.
class NamedArguments {
  public:
    explicit NamedArguments(const schema::Method& method)
        : method_(method), parameters_(method.parameters.fields), values_(parameters_.size()) {}

    // Calls write(encoder, type) to encode the argument.
    void add(const std::string& name, const auto& write) {
        const schema::Field* parameter = method_.parameters.find_field(name);
        if (!parameter) fail(fmt::format("has no parameter {}", quote_text(name.substr(0, 64))));
        std::string& value = values_[size_t(parameter - parameters_.data())];
        if (!value.empty()) fail(fmt::format("received the parameter \"{}\" twice", name));
        JsonEncoder encoder;
        write(encoder, parameter->type);
        value = encoder.take_bytes();
    }

    std::string finish() const {
        detail::Writer writer;
        writer.begin_map(values_.size() - size_t(std::ranges::count(values_, "")));
        for (size_t i = 0; i < values_.size(); ++i) {
            if (values_[i].empty() && parameters_[i].implied_value().empty())
                fail(fmt::format("needs the parameter \"{}\"", parameters_[i].name));
            if (!values_[i].empty()) writer.write_string(parameters_[i].name);
            writer.buffer() += values_[i];
        }
        return std::move(writer.buffer());
    }

    [[noreturn]] void fail(const std::string& problem) const {
        const auto names = std::views::transform(parameters_, &schema::Field::name);
        throw EncodingError(
            fmt::format("{}({}) {}", method_.name, fmt::join(names, ", "), problem));
    }

  private:
    const schema::Method& method_;
    const std::vector<schema::Field>& parameters_;
    std::vector<std::string> values_;
};

// ---- To JSON

bool is_text(const Item& item) { return item.type == Item::kString && detail::is_utf8(item.bytes); }
bool is_integer(const Item& item) {
    return item.type == Item::kUnsigned || item.type == Item::kNegative;
}

class JsonPrinter {
  public:
    JsonPrinter(std::string_view bytes, bool is_indented)
        : reader_(bytes), is_indented_(is_indented) {}

    std::string print(const Type* type) {
        print_value(type);
        reader_.require_end();
        return std::move(text_);
    }

  private:
    void print_value(const Type* declared) {
        const Item item = reader_.read();
        switch (item.type) {
            case Item::kNil: text_ += "null"; break;
            case Item::kBool: text_ += item.number ? "true" : "false"; break;
            case Item::kUnsigned:
            case Item::kNegative:
                print_integer(item, unwrap_optional(declared), /*is_key=*/false);
                break;
            case Item::kFloat: print_float(std::bit_cast<double>(item.number)); break;
            case Item::kString:
            case Item::kBytes:
                text_ += is_text(item) ? quote_text(item.bytes)
                                       : fmt::format(R"({{"{}":"{}"}})", kBytesKey,
                                                     encode_base64(item.bytes));
                break;
            case Item::kExtension:
                if (const auto contents = schema::view_mistyped(item); !contents.empty())
                    return print_mistyped(contents);
                text_ += fmt::format(R"({{"extension":{},"{}":"{}"}})", int{int8_t(item.bytes[0])},
                                     kBytesKey, encode_base64(item.bytes.substr(1)));
                break;
            case Item::kArray:
                print_elements('[', item.number, ']', [&](size_t i) {
                    print_value(find_item_type(unwrap_optional(declared), i));
                });
                break;
            case Item::kMap: print_map(item.number, unwrap_optional(declared)); break;
        }
    }

    void print_mistyped(std::string_view contents) {
        print_elements('{', 1, '}', [&](size_t) {
            text_ += is_indented_ ? R"("wrong_type": )" : R"("wrong_type":)";
            const Reader outer = std::exchange(reader_, Reader(contents));
            reader_.depth = outer.depth;
            print_value(nullptr);
            reader_ = outer;
        });
    }

    void print_integer(const Item& item, const Type* type, bool is_key) {
        const __int128_t number =
            item.type == Item::kNegative ? __int128_t{int64_t(item.number)} : item.number;
        const auto format = find_time_format(type);
        const bool is_large = number > kMaxSafeInteger || number < -kMaxSafeInteger;
        const char* quote =
            is_key || format || (type && type->kind != Kind::json && is_large) ? "\"" : "";
        text_.append(quote)
            .append(format ? format->print(number) : fmt::format("{}", number))
            .append(quote);
    }

    void print_float(double number) {
        text_ += std::isnan(number)    ? R"("NaN")"
                 : !std::isinf(number) ? Json(number).dump()
                 : number > 0          ? R"("Infinity")"
                                       : R"("-Infinity")";
    }

    void print_elements(char opening, uint64_t count, char closing, const auto& print_element) {
        text_ += opening;
        {
            const detail::Nesting nesting(reader_.depth);
            for (size_t i = 0; i < count; ++i) {
                if (i > 0) text_ += ',';
                start_line();
                print_element(i);
            }
        }
        if (count > 0) start_line();
        text_ += closing;
    }

    void start_line() {
        if (is_indented_) text_.append("\n").append(2 * size_t(reader_.depth), ' ');
    }

    // Returns whether the next `count` keys are all strings or all integers.
    bool can_keys_be_names(uint64_t count) const {
        bool are_texts = true, are_integers = true;
        for (Reader reader = reader_; count > 0 && (are_texts || are_integers);
             --count, reader.skip()) {
            const Item key = Reader(reader.skip()).read();
            are_texts = are_texts && is_text(key);
            are_integers = are_integers && is_integer(key);
        }
        return are_texts || are_integers;
    }

    void print_map(uint64_t count, const Type* type) {
        const bool is_map = has_kind(type, Kind::map);
        if ((is_map && !is_object_key(*type->items[0])) || !can_keys_be_names(count)) {
            return print_elements('[', count, ']', [&](size_t) {
                text_ += '[';
                print_value(is_map ? type->items[0] : nullptr);
                text_ += ',';
                print_value(is_map ? type->items[1] : nullptr);
                text_ += ']';
            });
        }
        print_elements('{', count, '}', [&](size_t) {
            const Item key = Reader(reader_).read();
            if (is_integer(key))
                print_integer(reader_.read(), is_map ? type->items[0] : nullptr, /*is_key=*/true);
            else
                print_value(nullptr);
            text_.append(is_indented_ ? ": " : ":");
            print_value(is_map ? type->items[1] : find_field_type(type, key.bytes));
        });
    }

    Reader reader_;
    const bool is_indented_;
    std::string text_;
};

}  // namespace

bool is_object_key(const Type& key) {
    return key.kind == Kind::string || key.kind == Kind::integer || key.kind == Kind::enumeration;
}

std::string quote_text(std::string_view text) {
    return Json(text).dump(-1, ' ', false, Json::error_handler_t::replace);
}

Result<std::string> encode_arguments(std::string_view text, const schema::Method& method,
                                     Positions positions) try {
    const Node root = parse_json(text);
    if (root.value.is_object()) {
        NamedArguments named(method);
        for (const Node& item : root.children) {
            named.add(item.key, [&item](JsonEncoder& encoder, const Type* type) {
                encoder.write_value(item, type);
            });
        }
        return named.finish();
    }
    if (positions == Positions::refused)
        NamedArguments(method).fail("takes an object whose keys are the names of its parameters");
    detail::Writer header;
    const size_t count = root.value.is_array() ? root.children.size() : 1;
    header.begin_array(count);
    JsonEncoder encoder;
    for (size_t i = 0; i < count; ++i)
        encoder.write_value(root.value.is_array() ? root.children[i] : root,
                            find_item_type(&method.parameters, i));
    return header.buffer() + encoder.take_bytes();
} catch (const EncodingError& error) {
    return Error{error.what()};
}

Result<std::string> encode_arguments(const TextArguments& arguments,
                                     const schema::Method& method) try {
    NamedArguments named(method);
    for (const auto& argument : arguments) {
        named.add(argument.first, [&argument](JsonEncoder& encoder, const Type* type) {
            encoder.write_unquoted(argument.second, type);
        });
    }
    return named.finish();
} catch (const EncodingError& error) {
    return Error{error.what()};
}

Result<std::string> format_value(std::string_view bytes, const Type* type, bool is_indented) try {
    return JsonPrinter(bytes, is_indented).print(type);
} catch (const EncodingError& error) {
    return Error{error.what()};
}

}  // namespace assent::calls
