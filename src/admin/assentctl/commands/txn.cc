#include "admin/assentctl/commands/txn.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <cstring>

#include "admin/assentctl/commands/acks.h"
#include "admin/assentctl/table.h"
#include "common/base/hex.h"
#include "common/codec/kv_write.h"

namespace assent::ctl {
namespace {

using Words = std::vector<std::string>;

// Decodes the escape sequence at the start of `rest`, which follows a backslash. Appends the byte
// to `word` and removes the sequence from `rest`. Returns false if the sequence is invalid.
bool consume_escape(std::string_view& rest, std::string& word) {
    uint8_t byte = 0;
    if (rest.size() >= 3 && rest[0] == 'x' &&
        Arguments::parse_number(rest.substr(1, 2), byte, 16)) {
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
                                    {"if lock", pb::KvOp::IF_HELD, " NUMBER"},
                                    {"get", pb::KvOp::GET, ""},
                                    {"version", pb::KvOp::GET_VERSION, ""},
                                    {"put", pb::KvOp::PUT, " VALUE"},
                                    {"del", pb::KvOp::DELETE, ""}};

Result<pb::KvOp> parse_op(Words words) {
    if (words[0] == "if" && words.size() > 1) {
        words[1] = "if " + words[1];
        words.erase(words.begin());
    }
    const OpSyntax* syntax = std::ranges::find(kOpSyntaxes, words[0], &OpSyntax::name);
    if (syntax == std::end(kOpSyntaxes))
        return Error{
            "unknown operation: expected 'if value', 'if version', 'if absent', 'if lock', 'get', "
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
        (takes_number && !Arguments::parse_number(words[2], number)))
        return Error{
            fmt::format("invalid arguments: expected '{} KEY{}'. Enclose arguments that contain "
                        "spaces in double quotes",
                        syntax->name, syntax->argument)};
    op.set_key(words[1]);
    op.set_number(number);
    if (*syntax->argument && !takes_number) op.set_value(words[2]);
    return op;
}

struct Txn : WriteCommand {
    std::string path;

    void declare(Arguments& arguments) override {
        arguments.add_text("FILE", path,
                           "a file with one operation per line (see assent_locks(7)), or \"-\" "
                           "for standard input");
        acks.declare(arguments);
    }

    Output write(Context& context) override {
        const Fd file(path == "-" ? -1 : ::open(path.c_str(), O_RDONLY | O_CLOEXEC));
        if (path != "-" && !file)
            throw Failure(fmt::format("cannot open {}: {}", path, std::strerror(errno)));
        const Result<pb::KvTxn> txn = parse_txn(
            file ? read_all(file.get(), context.session.deadline()) : context.read_input());
        if (!txn) throw Failure(txn.error(), int(ExitCode::bad_data));
        pb::KvWrite write;
        *write.mutable_txn() = *txn;
        pb::Reply reply = acks.send_write(context, write.SerializeAsString());
        lib::set_error_from_txn_result(reply);
        pb::KvResult result;
        result.ParseFromString(reply.result());
        Output output = format_write_reply(reply, context);
        const auto is_write = [](const pb::KvOp& op) {
            return op.kind() == pb::KvOp::PUT || op.kind() == pb::KvOp::DELETE;
        };
        if (std::ranges::none_of(txn->ops(), is_write)) output.json["changed"] = false;
        output.json["failed_operation"] = number_or_null(result.failed_operation());
        output.json["found"] = Json::array();
        int next_item = 0;
        for (const pb::KvOp& op : txn->ops()) {
            const bool has_version = op.kind() == pb::KvOp::GET_VERSION;
            if ((has_version || op.kind() == pb::KvOp::GET) && next_item < result.items_size())
                add_item(result.items(next_item++), has_version, output);
        }
        return output;
    }

    static void add_item(const pb::KvItem& item, bool has_version, Output& output) {
        Json& json = output.json["found"].emplace_back();
        add_bytes(json, "key", item.key());
        add_bytes(json, "value", item.has_value() ? std::optional(item.value()) : std::nullopt);
        if (has_version) json["version"] = item.version();
        output.text += escape_text(item.key()) +
                       (has_version ? fmt::format("\t{}", item.version()) : "") +
                       (item.has_value() ? "\t" + escape_text(item.value()) : "") + "\n";
    }
};

}  // namespace

std::string format_lease(uint64_t secret) { return format_hex(secret); }

uint64_t parse_lease(std::string_view text) {
    uint64_t secret = 0;
    return text.size() == 16 && Arguments::parse_number(text, secret, 16) ? secret : 0;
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

std::unique_ptr<Command> make_txn() { return std::make_unique<Txn>(); }

}  // namespace assent::ctl
