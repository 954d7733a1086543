// Implements put, get, del, cas and scan.
#include <fmt/format.h>

#include <algorithm>

#include "admin/assentctl/commands/acks.h"
#include "admin/assentctl/commands/txn.h"
#include "admin/assentctl/table.h"
#include "common/codec/kv_requests.h"

namespace assent::ctl {
namespace {

// Returns `bytes` escaped, truncated and quoted for use in a message.
std::string quote_bytes(const std::string& bytes) {
    constexpr size_t kMaxQuotedBytes = 60;
    return fmt::format("\"{}{}\"", escape_text(bytes.substr(0, kMaxQuotedBytes)),
                       bytes.size() > kMaxQuotedBytes ? "…" : "");
}

struct Put : WriteCommand {
    std::string key, value, lease;

    void declare(Arguments& arguments) override {
        arguments.add_text("KEY", key);
        arguments.add_text("VALUE", value, "the value, or \"-\" to read it from standard input");
        arguments.add_text("--lease TTL_OR_LEASE", lease,
                           "delete the key after this many seconds, or when this lease ends");
        acks.declare(arguments);
    }

    Output write(Context& context) override {
        const std::string bytes = context.resolve_value(value);
        if (lease.empty())
            return format_write_reply(acks.send_write(context, kv::encode_put(key, bytes)),
                                      context);
        pb::KvWrite write;
        pb::KvOp& put = *write.mutable_txn()->add_ops();
        put.set_kind(pb::KvOp::PUT);
        put.set_key(key);
        put.set_value(bytes);
        put.set_lease(parse_lease(lease));
        if (!put.lease()) {
            uint32_t ttl_s = 0;
            if (!Arguments::parse_number(lease, ttl_s) || ttl_s < 1 || ttl_s > 604'800)
                throw Failure(
                    "invalid value for --lease: expected a number of seconds from 1 to 604800, or "
                    "a lease ID of 16 hexadecimal digits",
                    int(ExitCode::usage));
            put.set_lease(lib::generate_lease_secret());
            write.mutable_txn()->mutable_open()->set_secret(put.lease());
            write.mutable_txn()->mutable_open()->set_ttl_ms(ttl_s * 1000);
        }
        pb::Reply reply = acks.send_write(context, write.SerializeAsString());
        lib::set_error_from_txn_result(reply);
        return format_write_reply(reply, context);
    }
};

struct Del : WriteCommand {
    std::string key;

    void declare(Arguments& arguments) override {
        arguments.add_text("KEY", key);
        acks.declare(arguments);
    }
    Output write(Context& context) override {
        return format_write_reply(acks.send_write(context, kv::encode_del(key)), context);
    }
};

struct Cas : WriteCommand {
    std::string key, first, second;
    bool has_second = false, creates = false, deletes = false;

    void declare(Arguments& arguments) override {
        arguments.add_text("KEY", key);
        arguments.add_text(
            "OLD", first,
            "the expected value (with --create, the new value), or \"-\" for standard input");
        arguments.add_text("[NEW]", second, "the new value; omit it with --create or --delete")
            .record(has_second);
        arguments.add_flag("--create", creates, "set the key only if it does not exist");
        arguments.add_flag("--delete", deletes, "delete the key if its current value is OLD")
            .excludes("--create");
        acks.declare(arguments);
    }

    Output write(Context& context) override {
        if (has_second == (creates || deletes))
            throw Failure(has_second ? "expected KEY and one value with --create or --delete"
                                     : "expected the arguments KEY OLD NEW",
                          int(ExitCode::usage));
        if (first == "-" && second == "-")
            throw Failure("only one of OLD and NEW can come from standard input",
                          int(ExitCode::usage));
        std::optional<std::string> expected, wanted;
        (creates ? wanted : expected) = context.resolve_value(first);
        if (has_second) wanted = context.resolve_value(second);
        pb::Reply reply = acks.send_write(context, kv::encode_cas(key, expected, wanted));
        const auto decoded = kv::decode_result(reply.result());
        if (reply.code() == pb::DONE && !decoded) {
            reply.set_code(pb::UNKNOWN);
            reply.set_reason(decoded.error());
        }
        if (reply.code() != pb::DONE || decoded->done) return format_write_reply(reply, context);
        const std::optional<std::string>& current = decoded->current;
        reply.set_code(pb::COMPARE_FAILED);
        reply.set_reason("the key " + quote_bytes(key) +
                         (!current  ? " does not exist"
                          : creates ? " already exists with the value " + quote_bytes(*current)
                                    : fmt::format(" has the value {}, not {}",
                                                  quote_bytes(*current), quote_bytes(*expected))));
        Output output = format_write_reply(reply, context);
        add_bytes(output.json, "current", current);
        return output;
    }
};

struct Get : Command {
    std::string key;
    bool is_raw = false;
    LevelOption level;

    void declare(Arguments& arguments) override {
        arguments.add_text("KEY", key);
        arguments.add_flag("--raw", is_raw, "do not append a newline");
        level.declare(arguments);
    }

    Output run(Context& context) override {
        const pb::Reply reply = context.send_read(kv::encode_get(key), level.value());
        require_done(reply);
        const auto decoded = kv::decode_get(reply.result());
        if (!decoded) throw Failure(decoded.error());
        if (!decoded->value) return make_error(ExitCode::no_such_key, quote_bytes(key));
        if (is_raw) return {*decoded->value};
        Output output{*decoded->value + "\n"};
        add_bytes(output.json, "key", key);
        add_bytes(output.json, "value", *decoded->value);
        output.json["index"] = decoded->index.value;
        return output;
    }
};

// Prints either a complete and consistent scan or an error, but never a partial result.
struct Scan : Command {
    std::string prefix;
    uint64_t limit = 0;
    bool omits_values = false;
    LevelOption level;

    void declare(Arguments& arguments) override {
        arguments.add_text("[PREFIX]", prefix);
        arguments.add_number("--limit N", limit, "print at most N keys");
        arguments.add_flag("--keys-only", omits_values, "omit the values");
        level.declare(arguments);
    }

    Output run(Context& context) override {
        constexpr int kMaxAttempts = 10;
        for (int attempt = 0; attempt < kMaxAttempts; ++attempt) {
            if (std::optional<std::string> text = try_scan(context)) return {std::move(*text)};
        }
        return make_error(ExitCode::busy,
                          fmt::format("the scan was interrupted {} times because the master "
                                      "changed or too many scans were running",
                                      kMaxAttempts));
    }

    // Reads all pages from the same version of the store. Returns nullopt if assentd has discarded
    // that version. Each page is formatted at once, so that the data is held in memory only once.
    std::optional<std::string> try_scan(Context& context) const {
        std::string text;
        std::optional<std::string> last_key;
        for (uint64_t scan_id = 0, count = 0;;) {
            const auto remaining = uint32_t(limit ? std::min<uint64_t>(limit - count, ~0u) : 0);
            pb::Request request =
                admin::make_read_request(level.value(),
                                         kv::encode_scan(prefix, remaining, last_key, scan_id));
            request.mutable_read()->set_wants_point(true);
            const pb::Reply reply = context.send(std::move(request));
            require_done(reply);
            const auto page = kv::decode_scan(reply.result());
            if (!page) throw Failure(page.error());
            if (page->is_expired) return std::nullopt;
            if (context.is_json() && text.empty())
                text = fmt::format(
                    R"({{"schema":1,"index":{},"position":"{}","entries":[)", page->index.value,
                    lib::WatchPosition::after_read(page->index.value, reply.point()).to_text());
            for (const auto& [key, value] : page->entries) {
                text += context.is_json() && count ? "," : "";
                text += format_entry(key, value, context.is_json());
                ++count;
            }
            if (!page->has_more || (limit && count >= limit))
                return std::move(text.append(context.is_json() ? "]}\n" : ""));
            if (!page->scan || page->entries.empty())
                throw Failure("assentd has sent a page that cannot be continued. Upgrade assentd");
            last_key = page->entries.back().first;
            scan_id = page->scan;
        }
    }

    std::string format_entry(const std::string& key, const std::string& value, bool is_json) const {
        if (!is_json)
            return escape_text(key) + (omits_values ? "" : "\t" + escape_text(value)) + "\n";
        Json entry;
        add_bytes(entry, "key", key);
        if (!omits_values) add_bytes(entry, "value", value);
        return dump_json(entry);
    }
};

}  // namespace

std::unique_ptr<Command> make_put() { return std::make_unique<Put>(); }
std::unique_ptr<Command> make_del() { return std::make_unique<Del>(); }
std::unique_ptr<Command> make_cas() { return std::make_unique<Cas>(); }
std::unique_ptr<Command> make_get() { return std::make_unique<Get>(); }
std::unique_ptr<Command> make_scan() { return std::make_unique<Scan>(); }

}  // namespace assent::ctl
