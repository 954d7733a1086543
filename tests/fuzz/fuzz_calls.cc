// Feeds arbitrary schemas, JSON and MessagePack to the conversions of assentctl, of assent-gateway
// and of upgrades. Whatever they produce must be well-formed.
#include <nlohmann/json.hpp>

#include "admin/assentctl/machine/commands.h"
#include "admin/assentctl/machine/document.h"
#include "consensus/core/assert.h"
#include "input.h"
#include "machine/calls/json.h"
#include "machine/calls/times.h"
#include "machine/gateway/openapi.h"
#include "machine/runtime/framing.h"
#include "machine/runtime/hash.h"
#include "machine/schema/evolution.h"
#include "tests/support/sample_machine.h"

namespace {

using namespace assent;

void check_json(const Result<std::string>& text) {
    ASSENT_ASSERT(!text || nlohmann::json::accept(*text));
}

void convert_values(const schema::Schema& types, const schema::Schema& older, std::string_view json,
                    std::string_view bytes) {
    for (const schema::Method& method : types.methods()) {
        (void)calls::encode_arguments(calls::TextArguments{{"spec", std::string(json)}}, method);
        if (const auto arguments = calls::encode_arguments(json, method))
            check_json(calls::format_value(*arguments, &method.parameters));
        check_json(calls::format_value(bytes, method.result, true));
    }
    (void)schema::check_same_version(older, types);
    schema::list_broken_methods(older, types);
    schema::find_omitted_field(bytes, older.state(), types.state());
    schema::add_defaults(bytes, types.state());
}

void convert_time(const calls::TimeFormat& format, std::string_view text) {
    __int128_t count = 0;
    try {
        count = format.parse(text);
    } catch (const schema::EncodingError&) {
        return;
    }
    ASSENT_ASSERT(format.parse(format.print(count)) == count);
}

void inspect_checkpoint(std::string_view body) {
    std::string checkpoint =
        std::string(machine::kCheckpointMagic) + machine::encode_u64(0) + std::string(body);
    checkpoint += machine::encode_u64(machine::hash_bytes(checkpoint));
    const Result<std::string> document = ctl::inspection::make_document(checkpoint);
    if (document) check_json(calls::format_value(*document));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) try {
    static const auto sample = std::make_shared<const schema::Schema>(sample::encode_schema());
    fuzz::Input input(data, size);
    const std::string_view schema_bytes = input.piece(), json = input.piece(),
                           bytes = input.piece();
    inspect_checkpoint(bytes);
    for (const bool is_duration : {false, true})
        convert_time({"microseconds", 1000, is_duration}, json);
    (void)ctl::inspection::compare_documents(bytes, schema_bytes, 5);
    pb::WatchedWrite entry;
    entry.set_data(std::string(bytes));
    ctl::inspection::format_machine_write(entry, {}, false);
    calls::Description description;
    description.schema =
        schema_bytes.empty() ? sample : std::make_shared<const schema::Schema>(schema_bytes);
    for (const schema::Method& method : description.schema->methods())
        description.methods.push_back({{}, {description.schema, &method}});
    if (!schema_bytes.empty()) check_json(gateway::generate_openapi("g", description));
    convert_values(*description.schema, *sample, json, bytes);
    return 0;
} catch (const schema::EncodingError&) {
    return 0;
}
