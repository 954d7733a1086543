#include "programs/assentctl/commands/txn.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <charconv>
#include <cstring>
#include <nlohmann/json.hpp>

#include "base/hex.h"
#include "kv/write.h"

namespace assent::ctl {
namespace {

using Words = std::vector<std::string>;

template <typename Number>
bool parse_integer(std::string_view text, Number& number, int base = 10) {
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, base);
    return error == std::errc() && end == text.data() + text.size();
}

// Decodes the escape sequence at the start of `rest`, which follows a backslash. Appends the byte
// to `word` and removes the sequence from `rest`. Returns false if the sequence is invalid.
bool consume_escape(std::string_view& rest, std::string& word) {
    uint8_t byte = 0;
    if (rest.size() >= 3 && rest[0] == 'x' && parse_integer(rest.substr(1, 2), byte, 16)) {
        word += char(byte);
        rest.remove_prefix(3);
        return true;
    }
    const size_t position =
        rest.empty() ? std::string_view::npos : std::string_view("ntr\\\"").find(rest[0]);
    if (position == std::string_view::npos) return false;
    word += "\n\t\r\\\""[position];
    rest.remove_prefix(1);
    return true;
}

// Splits one line into words, and resolves quotation marks and escape sequences.
Result<Words> split_words(std::string_view rest) {
    Words words;
    bool in_quotes = false, in_word = false;
    while (!rest.empty()) {
        const char c = rest.front();
        rest.remove_prefix(1);
        if (!in_quotes && (c == ' ' || c == '\t' || c == '\r')) {
            in_word = false;
            continue;
        }
        if (c == '#' && words.empty()) break;
        if (!std::exchange(in_word, true)) words.emplace_back();
        if (c == '"')
            in_quotes = !in_quotes;
        else if (c != '\\')
            words.back() += c;
        else if (!consume_escape(rest, words.back()))
            return Error{R"(invalid escape sequence: expected \n, \t, \r, \\, \" or \xHH)"};
    }
    if (in_quotes) return Error{"missing closing quotation mark"};
    return words;
}

// The syntax of one kind of operation.
struct OpSyntax {
    const char* name;
    pb::KvOp::Kind kind;
    // The placeholder for the argument after the key, with a leading space, or empty if there is
    // none.
    const char* argument;
};
constexpr OpSyntax kOpSyntaxes[] = {{"if value", pb::KvOp::IF_VALUE, " VALUE"},
                                    {"if version", pb::KvOp::IF_VERSION, " NUMBER"},
                                    {"if absent", pb::KvOp::IF_ABSENT, ""},
                                    {"if claim", pb::KvOp::IF_CLAIM, " NUMBER"},
                                    {"get", pb::KvOp::GET, ""},
                                    {"version", pb::KvOp::GET_VERSION, ""},
                                    {"put", pb::KvOp::PUT, " VALUE"},
                                    {"del", pb::KvOp::DELETE, ""}};

Result<pb::KvOp> parse_op(Words words) {
    if (words[0] == "if" && words.size() > 1) {
        words[1] = "if " + words[1];
        words.erase(words.begin());
    }
    const OpSyntax* syntax =
        std::find_if(std::begin(kOpSyntaxes), std::end(kOpSyntaxes),
                     [&](const OpSyntax& candidate) { return words[0] == candidate.name; });
    if (syntax == std::end(kOpSyntaxes))
        return Error{
            "unknown operation: expected 'if value', 'if version', 'if absent', 'if claim', 'get', "
            "'version', 'put' or 'del'"};
    pb::KvOp op;
    op.set_kind(syntax->kind);
    if (syntax->kind == pb::KvOp::PUT && words.size() == 4 && parse_lease(words[3])) {
        op.set_lease(parse_lease(words[3]));
        words.pop_back();
    }
    uint64_t number = 0;
    const bool takes_number = std::strcmp(syntax->argument, " NUMBER") == 0;
    if (words.size() != (*syntax->argument ? 3u : 2u) ||
        (takes_number && !parse_integer(words[2], number)))
        return Error{
            fmt::format("invalid arguments: expected '{} KEY{}'. Enclose arguments that contain "
                        "spaces in double quotes",
                        syntax->name, syntax->argument)};
    op.set_key(words[1]);
    op.set_number(number);
    if (*syntax->argument && !takes_number) op.set_value(words[2]);
    return op;
}

// Sends the transaction, and formats its outcome and the values that it read.
CommandOutput submit_txn(const pb::KvWrite& txn, const CommandLine& options,
                         CommandContext& context) {
    pb::Reply reply = context.send_request(lib::make_write_request(txn.SerializeAsString()));
    lib::set_error_from_txn_result(reply);
    pb::KvResult result;
    result.ParseFromString(reply.result());
    CommandOutput output = format_write_reply(reply, options);
    Json read_items = Json::array();
    int next_item = 0;
    for (const pb::KvOp& op : txn.txn().ops()) {
        const bool has_version = op.kind() == pb::KvOp::GET_VERSION;
        if ((!has_version && op.kind() != pb::KvOp::GET) || next_item == result.items_size())
            continue;
        const pb::KvItem& item = result.items(next_item++);
        Json& item_json = read_items.emplace_back(Json::object());
        add_bytes(item_json, "key", item.key());
        item.has_value() ? add_bytes(item_json, "value", item.value())
                         : void(item_json["value"] = nullptr);
        if (has_version) item_json["version"] = item.version();
        output.out += escape_text(item.key()) +
                      (has_version ? fmt::format("\t{}", item.version()) : "") +
                      (item.has_value() ? "\t" + escape_text(item.value()) : "") + "\n";
    }
    if (options.format == OutputFormat::text) return output;
    Json json = write_reply_to_json(reply, options);
    if (options.subcommand == Subcommand::txn) {
        json["failed_operation"] =
            result.failed_operation() ? Json(result.failed_operation()) : Json();
        json["found"] = read_items;
    }
    output.out = dump_json(json) + "\n";
    return output;
}

}  // namespace

const char* op_name(pb::KvOp::Kind kind) {
    for (const OpSyntax& syntax : kOpSyntaxes) {
        if (syntax.kind == kind) return syntax.name;
    }
    return "";
}

std::string format_lease(uint64_t secret) { return format_hex(secret); }

uint64_t parse_lease(std::string_view text) {
    uint64_t secret = 0;
    return text.size() == 16 && parse_integer(text, secret, 16) ? secret : 0;
}

Result<pb::KvTxn> parse_txn(std::string_view text) {
    pb::KvTxn txn;
    for (size_t line = 1; !text.empty(); ++line) {
        const size_t end = std::min(text.find('\n'), text.size());
        Result<Words> words = split_words(text.substr(0, end));
        text.remove_prefix(std::min(end + 1, text.size()));
        if (words && words->empty()) continue;
        Result<pb::KvOp> op =
            words ? parse_op(std::move(*words)) : Result<pb::KvOp>(Error{words.error()});
        if (!op) return Error{fmt::format("line {}: {}", line, op.error())};
        if (txn.ops_size() == kv::kMaxOperations)
            return Error{
                fmt::format("line {}: a transaction can have at most 128 operations", line)};
        *txn.add_ops() = std::move(*op);
    }
    return txn;
}

CommandOutput run_txn(const CommandLine& options, CommandContext& context) {
    const Fd file(options.file == "-" ? -1 : ::open(options.file.c_str(), O_RDONLY | O_CLOEXEC));
    if (options.file != "-" && !file)
        return format_failure(ExitCode::error,
                              fmt::format("cannot open {}: {}", options.file, std::strerror(errno)),
                              options, true);
    const auto deadline =
        Clock::now() + std::chrono::milliseconds(int64_t(options.timeout_s * 1000));
    const auto text = file ? read_all(file.get(), deadline, 2u << 20) : context.read_input();
    if (const auto* error = std::get_if<InputError>(&text))
        return format_failure(error->code, error->reason, options, true);
    Result<pb::KvTxn> txn = parse_txn(std::get<std::string>(text));
    if (!txn) return format_failure(ExitCode::bad_data, txn.error(), options, true);
    pb::KvWrite write;
    *write.mutable_txn() = std::move(*txn);
    return submit_txn(write, options, context);
}

CommandOutput run_leased_put(const CommandLine& options, CommandContext& context) {
    pb::KvWrite write;
    pb::KvOp& put = *write.mutable_txn()->add_ops();
    put.set_kind(pb::KvOp::PUT);
    put.set_key(options.key);
    put.set_value(options.value);
    put.set_lease(parse_lease(options.lease));
    if (!put.lease()) {
        uint32_t ttl_s = 0;
        if (!parse_integer(options.lease, ttl_s) || ttl_s < 1 || ttl_s > 604'800)
            return format_failure(ExitCode::usage,
                                  "invalid value for --lease: expected a number of seconds from 1 "
                                  "to 604800, or a lease ID of 16 hexadecimal digits",
                                  options, true);
        put.set_lease(lib::generate_lease_secret());
        write.mutable_txn()->mutable_open()->set_secret(put.lease());
        write.mutable_txn()->mutable_open()->set_ttl_ms(ttl_s * 1000);
    }
    return submit_txn(write, options, context);
}

}  // namespace assent::ctl
