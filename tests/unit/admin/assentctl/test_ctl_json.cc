// Tests the conversions between JSON and MessagePack, and the inspection of checkpoints and writes.
#include <gtest/gtest.h>

#include <cmath>

#include "admin/assentctl/machine/commands.h"
#include "admin/assentctl/machine/document.h"
#include "machine/calls/json.h"
#include "machine/calls/times.h"
#include "machine/runtime/framing.h"
#include "machine/runtime/hash.h"
#include "machine/runtime/protocol.h"
#include "tests/support/sample_machine.h"

namespace assent::json_test {

using namespace std::string_literals;
using calls::format_value;
using detail::to_bytes;

std::string get_text(const Result<std::string>& result) {
    return result ? *result : "error: " + result.error();
}

struct CallsJson : ::testing::Test {
    const schema::Schema types{sample::encode_schema()};

    // Returns the encoded arguments as JSON.
    template <typename Input = std::string_view>
    std::string convert(const char* method, const Input& input) {
        const Result<std::string> bytes =
            calls::encode_arguments(input, *types.find_method(method));
        return get_text(bytes ? format_value(*bytes) : bytes);
    }
};

TEST_F(CallsJson, AcceptsItsOwnOutput) {
    const sample::Disk disk{"\xff", {std::byte{0}, std::byte{200}}};
    const sample::Spec spec{UINT64_MAX,
                            -HUGE_VAL,
                            sample::Phase::kRunning,
                            {{-1, disk}, {10, {}}},
                            {{{1, true}, "up"}},
                            {"7"},
                            disk,
                            {{}}};
    const Result<std::string> printed = format_value(to_bytes(spec), &types.state());
    ASSERT_TRUE(printed);
    EXPECT_NE(printed->find(R"("disks":{},"links":[])"), std::string::npos) << *printed;
    const schema::Method& create = *types.find_method("create");
    EXPECT_EQ(get_text(calls::encode_arguments("[" + *printed + "]", create)),
              to_bytes(std::tuple(spec)));
    EXPECT_EQ(get_text(calls::encode_arguments("{\"spec\":" + *printed + "}", create)),
              to_bytes(std::map<std::string, sample::Spec>{{"spec", spec}}));
}

TEST_F(CallsJson, TakesArgumentsByPositionOrByName) {
    EXPECT_EQ(convert("find", R"(["7", "8", "kRunning"])"), R"(["7",8,1])");
    EXPECT_EQ(convert("find", R"({"limit": 2, "name": "a"})"), R"({"name":"a","limit":2})");
    EXPECT_EQ(convert("find", R"("a")"), R"(["a"])");
    EXPECT_EQ(convert("count", "{}"), "{}");
    EXPECT_EQ(convert("create", "{}"), R"(error: create(spec) needs the parameter "spec")");
    EXPECT_EQ(convert("create", R"({"id": 1})"), R"(error: create(spec) has no parameter "id")");
    EXPECT_EQ(convert("find", R"({"name": "a"})"),
              R"(error: find(name, limit, phase) needs the parameter "limit")");
    EXPECT_EQ(convert("count", R"({"x": 1})"), R"(error: count() has no parameter "x")");
}

TEST_F(CallsJson, TakesArgumentsFromAUrl) {
    using Text = calls::TextArguments;
    EXPECT_EQ(convert("find", Text{{"name", "null"}, {"limit", "-3"}, {"phase", "1"}}),
              R"({"name":"null","limit":-3,"phase":1})");
    EXPECT_EQ(convert("create", Text{{"spec", R"({"id":1})"}}), R"({"spec":{"id":1}})");
    EXPECT_TRUE(convert("find", Text{{"name", "a"}, {"name", "b"}}).ends_with("twice"));
}

TEST_F(CallsJson, LeavesWrongTypesToTheReplicas) {
    EXPECT_EQ(convert("find", R"([1, "x", [2], true])"), R"([1,"x",[2],true])");
    EXPECT_EQ(convert("create", R"([{"disks": {"1": {"key": {"bytes_b64": "?"}}}}])"),
              "error: the value of bytes_b64 is not base64");
}

TEST_F(CallsJson, PrintsValuesThatJsonLacks) {
    const std::pair<std::string, std::string> cases[] = {
        {"\x82\xa1\x62\x92\xc2\xff\xa1\x61\x80", R"({"b":[false,-1],"a":{}})"},
        {"\x82\x01\xc0\xff\xa1\x1b", R"({"1":null,"-1":"\u001b"})"},
        {"\x82\x01\x02\xa1\x31\x03", R"([[1,2],["1",3]])"},
        {"\x81\x92\x01\x02\x03", "[[[1,2],3]]"},
        {"\x81\xa1\xff\x01", R"([[{"bytes_b64":"/w=="},1]])"},
        {"\xc4\x02hi", R"({"bytes_b64":"aGk="})"},
        {"\xd4\x05\x61", R"({"extension":5,"bytes_b64":"YQ=="})"},
        {"\xcf" + std::string(8, '\xff'), "18446744073709551615"},
        {"\xca\x3f\xc0\0\0"s, "1.5"},
        {"\xca\xff\x80\0\0"s, R"("-Infinity")"}};
    for (const auto& [bytes, text] : cases) EXPECT_EQ(get_text(format_value(bytes)), text);
}

TEST_F(CallsJson, RejectsMalformedResults) {
    for (const char* bytes : {"", "\x92\x01", "\x01\x01", "\xc1", "\xdc\x01\x01"})
        EXPECT_FALSE(format_value(bytes));
}

TEST_F(CallsJson, LimitsDepthInBothDirections) {
    const auto nest = [](size_t depth) {
        return std::string(depth, '[') + "1" + std::string(depth, ']');
    };
    EXPECT_EQ(convert("count", nest(64)), nest(64));
    EXPECT_EQ(convert("count", nest(65)), "error: more than 64 levels of nesting");
    EXPECT_EQ(get_text(format_value(std::string(200, '\x91') + "\x01")), nest(200));
    EXPECT_FALSE(format_value(std::string(201, '\x91') + "\x01"));
}

TEST_F(CallsJson, KeepsTheOrderOfAMapButNotOfAStruct) {
    EXPECT_EQ(convert("create", R"([{"disks":{"2":{},"1":{}},"id":1}])"),
              R"([{"id":1,"disks":{"2":{},"1":{}}}])");
    EXPECT_EQ(convert("create", R"({"id":1,"tags":[],"id":2})"),
              R"(error: an object has the key "id" twice)");
}

TEST(CallsTimes, ConvertsWithoutRounding) {
    const calls::TimeFormat time{"milliseconds", 1'000'000},
        duration{"milliseconds", 1'000'000, true};
    EXPECT_EQ(time.print(-10), "1969-12-31T23:59:59.99Z");
    EXPECT_EQ(time.print(8'640'000'000'000'000), "+275760-09-13T00:00:00Z");
    EXPECT_EQ(int64_t(time.parse("2026-12-31t18:30:00.0010000000-05:30")), 1'798'761'600'001);
    EXPECT_EQ(duration.print(duration.parse("-P1W1DT1.5H1M0.5S")), "-PT696660.5S");
    for (const char* text :
         {"", "1798761600", "2027-01-01", "2027-01-01T00:00:00", "2100-02-29T00:00:00Z",
          "2027-01-01T24:00:00Z", "2027-01-01T00:00:00.0001Z"})
        EXPECT_THROW(time.parse(text), schema::EncodingError) << text;
    for (const char* text :
         {"60", "P", "PT", "PTS", "P1M", "P1DT", "PT1S1M", "PT0.0001S", "P99999999999999999999W"})
        EXPECT_THROW(duration.parse(text), schema::EncodingError) << text;
}

TEST(CallsTimes, AcceptsItsOutputForExtremeValues) {
    for (const char* name : {"nanoseconds", "days", "nanoseconds since 1970", "days since 1970"}) {
        schema::Type type;
        type.kind = schema::Kind::integer;
        type.format = name;
        const calls::TimeFormat format = calls::find_time_format(&type).value();
        for (const __int128_t count : std::vector<__int128_t>{INT64_MIN, -1, 0, UINT64_MAX})
            EXPECT_TRUE(format.parse(format.print(count)) == count) << format.print(count);
    }
}

TEST(CallsSchema, RefusalCanChooseOnlyAClientError) {
    const auto parse_status = [](unsigned code) {
        detail::SchemaBuilder builder;
        const size_t state = builder.add_type<sample::Disk>(builder);
        const schema::Schema parsed(
            builder.finish(state, {}, {}, {detail::SchemaNode().set("http_status", code)}));
        return parsed.refusals().at(0).http_status;
    };
    EXPECT_EQ(parse_status(404), 404u);
    for (const unsigned code : {200u, 401u, 408u, 503u})
        EXPECT_THROW(parse_status(code), schema::EncodingError);
}

// ---- assentctl machine

template <typename State> std::string make_checkpoint(const State& object) {
    pb::CheckpointHeader header;
    header.set_index(9);
    pb::MachineState state;
    state.set_format(machine::kStateFormat);
    pb::MachineState::Timer& timer = *state.add_timers();
    timer.set_name("t");
    timer.set_due_us(5);
    timer.mutable_call()->set_method("expire");
    timer.mutable_call()->set_arguments("\x91\x01");
    const std::string bytes = std::string(machine::kCheckpointMagic) +
                              machine::frame_message(header) + machine::frame_message(state) +
                              to_bytes(object);
    return bytes + machine::encode_u64(machine::hash_bytes(bytes));
}

template <typename State> std::string list_differences(const State& first, const State& second) {
    using namespace ctl::inspection;
    const auto differences = compare_documents(*make_document(make_checkpoint(first)),
                                               *make_document(make_checkpoint(second)), 3);
    std::string text;
    for (const Difference& each : *differences)
        text += each.path + ' ' + each.first + '|' + each.second + '\n';
    return text;
}

TEST(CtlMachine, DecodesOnlyAnIntactCheckpoint) {
    std::string checkpoint = make_checkpoint(sample::Disk{"ssd", {}});
    const std::string text = *format_value(*ctl::inspection::make_document(checkpoint));
    EXPECT_TRUE(text.ends_with(R"("timers":{"t":{"delay_us":5,"method":"expire","arguments":[1]}},)"
                               R"("state":{"pool":"ssd","key":{"bytes_b64":""}}})"))
        << text;
    for (size_t size = 0; size < checkpoint.size(); ++size)
        EXPECT_FALSE(ctl::inspection::make_document(checkpoint.substr(0, size)));
    checkpoint[checkpoint.find("ssd")] = 'h';
    EXPECT_EQ(get_text(ctl::inspection::make_document(checkpoint)), "error: its checksum is wrong");
}

TEST(CtlMachine, NamesEachDifference) {
    sample::Spec first, second;
    first.disks = {{1, {"ssd", {}}}};
    second.disks = {{1, {"hdd", {}}}};
    second.tags = {"a", "b", "c"};
    EXPECT_EQ(list_differences(first, first), "");
    EXPECT_EQ(list_differences(first, second),
              ".state.tags[0] |\"a\"\n.state.tags[1] |\"b\"\n.state.tags[2] |\"c\"\n");
    second.tags.clear();
    EXPECT_EQ(list_differences(first, second), ".state.disks[1].pool \"ssd\"|\"hdd\"\n");
}

TEST(CtlMachine, PrintsEachCommandOfAWrite) {
    pb::MachineWrite write;
    write.set_format(machine::kFormat);
    pb::MachineOutcomes outcomes;
    const auto print = [&] {
        pb::WatchedWrite entry;
        entry.set_index(7);
        entry.set_principal("p");
        entry.set_data(write.SerializeAsString());
        return ctl::inspection::format_machine_write(entry, outcomes, false);
    };
    EXPECT_EQ(print(), "");
    for (const char* arguments : {"\x91\x01", "\x90"}) {
        pb::MachineCall& call = *write.add_calls();
        call.set_method("a\n");
        call.set_arguments(arguments);
    }
    const std::string start = "7\t1970-01-01T00:00:00Z\tp\ta\\n\t";
    EXPECT_EQ(print(), start + "[1]\tunknown\n" + start + "[]\tunknown\n");
    outcomes.set_upto(7);
    pb::MachineOutcomes::Call& refused = *outcomes.add_calls();
    refused.set_index(7);
    refused.set_status(ASSENT_CALL_REFUSED);
    refused.set_error_name("Taken");
    EXPECT_EQ(print(), start + "[1]\trefused Taken\n" + start + "[]\tok\n");
    write.clear_calls();
    write.mutable_program()->set_version(3);
    EXPECT_EQ(print(), "7\t(replica started with version 3)\n");
}

}  // namespace assent::json_test
