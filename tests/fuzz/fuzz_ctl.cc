// Fuzzes assentctl with arbitrary replies from the daemon. assentctl must terminate and must never
// report a write as failed if it may have been applied. Its output must be safe for a terminal, or
// valid JSON with --output json.
#include <nlohmann/json.hpp>

#include "admin/assentctl/commands/txn.h"
#include "admin/assentctl/program.h"
#include "consensus/core/assert.h"
#include "input.h"

namespace {

using namespace assent;
using namespace assent::ctl;

// make_seeds.cc relies on the order of the commands.
std::vector<std::string> make_words(uint8_t command, uint8_t flags, const std::string& key,
                                    const std::string& value, const std::string& client) {
    std::vector<std::string> words{"-o", flags & 1 ? "json" : "text"};
    const std::vector<std::string> commands[] = {
        {"-g", "kv", "status"},
        {"put", "--", key, value},
        {"get", flags & 2 ? "--raw" : "--level=local", "--", key},
        {"del", "--", key},
        {"scan", flags & 4 ? "--keys-only" : "--level=local", flags & 64 ? "--limit=3" : "-t5",
         "--", key},
        {"cas", flags & 8 ? "--create" : "--delete", "--", key, value},
        {"write"},
        {"read"},
        {"call", "pool", "--", key, value},
        {"debug", "outcome", "--", client, "1"},
        {"master"},
        {flags & 2 ? "check" : "status"}};
    words.insert(words.end(), commands[command].begin(), commands[command].end());
    return words;
}

void check_harmless(const std::string& text) {
    for (const char c : text)
        ASSENT_ASSERT(c == '\n' || c == '\t' || (uint8_t(c) >= 0x20 && c != 0x7f));
    ASSENT_ASSERT(is_utf8(text));
}

void check_client_text(const std::string& text) {
    const std::optional<ctl::ClientIdParts> client = parse_client_id(text);
    if (client) ASSENT_ASSERT(parse_client_id(format_client_id(*client)) == client);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    fuzz::Input input(data, size);
    const uint8_t command = input.byte() % 12, flags = input.byte();
    const std::string key(input.piece()), value(input.piece()), client(input.piece());
    check_client_text(client);
    const std::string standard_input(input.piece());
    if (const auto txn = parse_txn(standard_input)) ASSENT_ASSERT(txn->ops_size() <= 128);
    bool in_doubt = false;
    const auto ask = [&](const pb::Request& request) {
        pb::Reply reply;
        reply.set_code(pb::NOT_REACHABLE);
        if (!input.empty() && !reply.ParseFromString(std::string(input.piece())))
            reply.set_code(pb::UNKNOWN);
        in_doubt = in_doubt || (request.has_write() && reply.code() == pb::UNKNOWN);
        return reply;
    };
    Context context;
    context.session.fake_daemon = ask;
    context.read_input = [&] { return standard_input; };
    const std::vector<std::string> words = make_words(command, flags, key, value, client);
    const Printout printed = run_command_line(words, context);
    check_harmless(printed.err);
    const bool is_raw = words.back() == "read" || (words[2] == "get" && (flags & 2));
    const bool verbatim = is_raw || words.back() == "write" || words[2] == "get";
    if (context.is_json() && !is_raw)
        ASSENT_ASSERT(printed.out.empty() ||
                      !Json::parse(printed.out, nullptr, false).is_discarded());
    else if (!verbatim)
        check_harmless(printed.out);
    const ExitCode code = printed.code;
    if (in_doubt)
        ASSENT_ASSERT(code != ExitCode::busy && code != ExitCode::no_master &&
                      code != ExitCode::no_majority && code != ExitCode::unreachable &&
                      code != ExitCode::timed_out);
    return 0;
}
