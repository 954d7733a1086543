// Fuzzes assentctl with arbitrary replies from the daemon. assentctl must terminate and must never
// report a write as failed if it may have been applied. Its output must be safe for a terminal, or
// valid JSON with --output json.
#include <nlohmann/json.hpp>

#include "core/assert.h"
#include "programs/assentctl/commands/commands.h"
#include "programs/assentctl/commands/txn.h"
#include "fuzz/input.h"

namespace {

using namespace assent;
using namespace assent::ctl;

CommandLine options_from(fuzz::Input& input) {
    CommandLine options;
    options.subcommand = Subcommand(input.byte() % 12);
    const uint8_t flags = input.byte();
    options.format = flags & 1 ? OutputFormat::json : OutputFormat::text;
    options.raw = flags & 2;
    options.keys_only = flags & 4;
    options.create = flags & 8;
    options.remove = flags & 16;
    options.read_local = flags & 32;
    options.limit = flags & 64 ? 3 : 0;
    options.key = input.piece();
    options.value = input.piece();
    options.client = input.piece();
    options.sequence = 1;
    return options;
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
    const CommandLine options = options_from(input);
    check_client_text(options.client);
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
    CommandContext context{ask, false, [&] { return standard_input; }};
    const CommandOutput printed = run_subcommand(options, context);
    check_harmless(printed.err);
    const bool verbatim = options.raw || options.subcommand == Subcommand::write ||
                          options.subcommand == Subcommand::read ||
                          options.subcommand == Subcommand::get;
    if (options.format == OutputFormat::json && !options.raw &&
        options.subcommand != Subcommand::read)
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
