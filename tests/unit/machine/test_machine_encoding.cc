// Tests the conversion between C++ values and MessagePack in <assent/machine.hpp>.
#include <gtest/gtest.h>
#include <assent/machine.hpp>

#include <cmath>
#include <deque>
#include <map>
#include <set>
#include <unordered_map>
#include <unordered_set>

namespace encoding_test {
enum class Status { kOk = 200, kNotFound = 404 };
struct Even {
    int half = 0;
};
}  // namespace encoding_test

template <> struct assent::Converter<encoding_test::Status> {
    static constexpr std::array values = {encoding_test::Status::kOk,
                                          encoding_test::Status::kNotFound};
};

template <> struct assent::Converter<encoding_test::Even> {
    static int encode(encoding_test::Even value) { return 2 * value.half; }
    static encoding_test::Even decode(int number) {
        if (number % 2) throw std::invalid_argument("the number is odd");
        return {number / 2};
    }
};

namespace encoding_test {

using namespace std::string_literals;
using assent::detail::to_bytes;

template <typename T> T decode(const std::string& bytes) {
    T value{};
    assent::detail::from_bytes(bytes, value);
    return value;
}

template <typename T> std::string decoding_error(const std::string& bytes) {
    try {
        decode<T>(bytes);
    } catch (const assent::detail::EncodingError& error) {
        return error.what();
    }
    return "no error";
}

enum class Colour : uint8_t { kRed, kBlue };

struct Everything {
    bool flag = false;
    double real = 0;
    float small = 0;
    Colour colour{};
    assent::Bytes bytes;
    std::optional<std::string> text;
    std::tuple<int8_t, std::pair<uint64_t, int64_t>> tuple;
    std::array<int, 2> array{};
    std::vector<bool> bits;
    std::deque<assent::Member> members;
    std::multimap<int, int> repeated;
    std::unordered_set<int> unordered;
    std::chrono::seconds duration{};
    assent::Time time;
    ASSENT_FIELDS(flag, real, small, colour, bytes, text, tuple, array, bits, members, repeated,
                  unordered, duration, time)
    bool operator==(const Everything&) const = default;
};

const Everything kEverything = {true,
                                0.1,
                                2.5f,
                                Colour::kBlue,
                                {std::byte{0}, std::byte{255}},
                                std::string(300, 'x'),
                                {-128, {UINT64_MAX, INT64_MIN}},
                                {-33, 70000},
                                {true, false},
                                {{1, 2, true}},
                                {{1, 3}, {1, 2}},
                                {5, 6, 7},
                                std::chrono::seconds(-4),
                                assent::Time(std::chrono::hours(9))};

struct Tree {
    std::vector<Tree> children;
    ASSENT_FIELDS(children)
};

struct Settings {
    int kept = 7;
    std::vector<int> list = {1, 2};
    ASSENT_FIELDS(kept, list)
};

TEST(MachineEncoding, AllNansHaveOneEncoding) {
    const double nan = std::numeric_limits<double>::quiet_NaN();
    EXPECT_EQ(assent::detail::to_bytes(-nan), std::string("\xcb\x7f\xf8\0\0\0\0\0\0", 9));
}

TEST(MachineEncoding, EveryKindOfValueSurvivesRoundTrip) {
    EXPECT_TRUE(decode<Everything>(to_bytes(kEverything)) == kEverything);
    EXPECT_TRUE(decode<Everything>(to_bytes(Everything{})) == Everything{});
    EXPECT_TRUE(std::signbit(decode<double>(to_bytes(-0.0))));
}

TEST(MachineEncoding, UsesStandardFormats) {
    EXPECT_EQ(to_bytes(Settings{}), "\x82\xa4kept\x07\xa4list\x92\x01\x02");
    EXPECT_EQ(to_bytes(1.0), "\xcb\x3f\xf0\0\0\0\0\0\0"s);
    EXPECT_EQ(decode<double>("\xca\x3f\xc0\0\0"s), 1.5);
    EXPECT_EQ(decode<double>("\xff"), -1.0);
    EXPECT_EQ(decode<unsigned>("\xd1\x01\x00"s), 256u);
}

TEST(MachineEncoding, StringIsWrittenAsBytesUnlessItIsUtf8) {
    for (const std::string valid :
         {"", "plain text, longer than a word", "é€😀", "\xf4\x8f\xbf\xbf"})
        EXPECT_EQ(to_bytes(valid), char(0xa0 + valid.size()) + valid);
    for (const std::string invalid : {"\xff", "\x80", "\xc0\x80", "\xe0\x9f\xbf", "\xed\xa0\x80",
                                      "\xf4\x90\x80\x80", "12345678\xe2\x82", "\xc3("}) {
        EXPECT_EQ(to_bytes(invalid), "\xc4"s + char(invalid.size()) + invalid);
        EXPECT_EQ(decode<std::string>(to_bytes(invalid)), invalid);
    }
}

TEST(MachineEncoding, UnorderedContainersHaveCanonicalOrder) {
    std::unordered_multimap<int, int> first, second(1000);
    for (int i = 0; i < 50; ++i) {
        first.emplace(i / 2, i);
        second.emplace((49 - i) / 2, 49 - i);
    }
    EXPECT_EQ(to_bytes(first), to_bytes(second));
}

TEST(MachineEncoding, ResultMayHaveMoreOrFewerFieldsButNotBoth) {
    const std::string extra = "\xa3new" + to_bytes(kEverything), list = "\xa4list\x91\x09";
    EXPECT_EQ(decode<Settings>("\x81" + list).kept, 7);
    EXPECT_EQ(decode<Settings>("\x83\xa4kept\x01" + extra + list).list, std::vector{9});
    EXPECT_EQ(decoding_error<Settings>("\x82" + extra + list),
              "a field of Settings is missing, and may have been renamed to 'new'");
}

TEST(MachineEncoding, VariantNamesItsAlternative) {
    using Value = std::variant<std::monostate, int, std::string, Settings, Colour>;
    EXPECT_EQ(to_bytes(Value()), "\xc0");
    EXPECT_EQ(to_bytes(Value(5)), "\x81\xa3int\x05");
    EXPECT_EQ(to_bytes(Value(Settings())), "\x81\xa8Settings" + to_bytes(Settings()));
    for (const Value& value :
         {Value(), Value(5), Value("x"), Value(Settings()), Value(Colour::kBlue)})
        EXPECT_EQ(decode<Value>(to_bytes(value)).index(), value.index());
    EXPECT_EQ(decoding_error<Value>("\x81\xa3new\x05"),
              "alternative 'new': the variant has no such alternative");
    EXPECT_NE(decoding_error<Value>("\x81\xa3nil\xc0"), "no error");
}

TEST(MachineEncoding, ConverterEncodesAndValidatesOwnType) {
    EXPECT_EQ(to_bytes(std::vector<Even>{{3}}), "\x91\x06");
    EXPECT_EQ(decode<Even>("\x06").half, 3);
    EXPECT_EQ(decoding_error<std::vector<Even>>("\x91\x07"), "element 1: the number is odd");
}

template <typename E> bool is_accepted_as_argument(int64_t number) try {
    assent::detail::decode_arguments<std::tuple<E>>("f", "\x91" + to_bytes(number));
    return true;
} catch (const assent::detail::MalformedArguments&) {
    return false;
}

TEST(MachineEncoding, ArgumentMustBeAnEnumerator) {
    enum Plain { kLow = -2, kHigh = 1024 };
    enum class Id : uint64_t {};
    EXPECT_TRUE(is_accepted_as_argument<Colour>(1));
    EXPECT_FALSE(is_accepted_as_argument<Colour>(99));
    EXPECT_TRUE(is_accepted_as_argument<Plain>(kLow) && is_accepted_as_argument<Plain>(kHigh));
    EXPECT_FALSE(is_accepted_as_argument<Plain>(0));
    EXPECT_TRUE(is_accepted_as_argument<Status>(404));
    EXPECT_FALSE(is_accepted_as_argument<Status>(403));
    EXPECT_TRUE(is_accepted_as_argument<Id>(123456));
    EXPECT_EQ(assent::detail::list_enumerators<Status>().at(1).name, "kNotFound");
    // A saved state is never refused for this reason.
    EXPECT_EQ(decoding_error<Colour>("\x63"), "no error");
}

TEST(MachineEncoding, ErrorsNamePlaceAndExpectation) {
    EXPECT_EQ(decoding_error<uint8_t>(to_bytes(256)),
              "expected an integer from 0 to 255, but got 256");
    EXPECT_EQ(decoding_error<int8_t>(to_bytes(-129)),
              "expected an integer from -128 to 127, but got -129");
    EXPECT_EQ(decoding_error<uint64_t>(to_bytes(-1)),
              "expected an unsigned integer, but got a negative integer");
    EXPECT_NE(decoding_error<int64_t>(to_bytes(UINT64_MAX)), "no error");
    EXPECT_EQ(decoding_error<float>(to_bytes(1e300)), "the number is too large for a float");
    EXPECT_EQ(decoding_error<Settings>("\x81\xa4list\x92\x01\xc0"),
              "field 'list': element 2: expected an integer, but got nil");
    EXPECT_EQ((decoding_error<std::array<int, 2>>("\x91\x01")), "expected 2 elements, but got 1");
    EXPECT_EQ((decoding_error<std::map<int, int>>("\x82\x01\x01\x01\x02")),
              "the map has a duplicate key");
}

TEST(MachineEncoding, RejectsTruncatedAndOverlongInput) {
    const std::string bytes = to_bytes(kEverything);
    for (size_t length = 0; length < bytes.size(); ++length)
        EXPECT_TRUE(decoding_error<Everything>(bytes.substr(0, length)).ends_with("truncated"))
            << length;
    EXPECT_EQ(decoding_error<int>("\x01\x02\x03"), "the value is followed by 2 more bytes");
    EXPECT_EQ(decoding_error<std::vector<int>>("\xdd\xff\xff\xff\xff\x01"),
              "the input is truncated");
    EXPECT_EQ(decoding_error<std::string>("\xdb\xff\xff\xff\xff"), "the input is truncated");
}

TEST(MachineEncoding, BoundsNestingInBothDirections) {
    std::string deep;
    for (int i = 0; i < 50'000; ++i)
        deep +=
            "\x81\xa8"
            "children\x91";
    deep += "\x80";
    EXPECT_TRUE(decoding_error<Tree>(deep).ends_with("nested too deeply"));
    // An unknown field is skipped without recursion.
    EXPECT_EQ(decoding_error<Settings>("\x83\xa4kept\x01\xa4list\x90\xa1x" + deep), "no error");

    Tree root;
    Tree* leaf = &root;
    for (int i = 0; i < 99; ++i) leaf = &leaf->children.emplace_back();
    EXPECT_EQ(decoding_error<Tree>(to_bytes(root)), "no error");
    EXPECT_THROW(assent::detail::decode_arguments<std::tuple<Tree>>("f", "\x91" + to_bytes(root)),
                 assent::detail::MalformedArguments);
    leaf->children.emplace_back();
    EXPECT_THROW(to_bytes(root), assent::detail::EncodingError);
}

TEST(MachineEncoding, DamagedInputCausesOnlyEncodingErrors) {
    assent::Random random(1);
    const std::string intact = to_bytes(kEverything);
    for (int i = 0; i < 2000; ++i) {
        std::string bytes = intact;
        bytes[random() % bytes.size()] = static_cast<char>(random());
        EXPECT_NO_THROW(decoding_error<Everything>(bytes));
    }
}

TEST(MachineRandom, MatchesSplitMix64AndStaysInRange) {
    assent::Random random(1234567);
    EXPECT_EQ(random(), 6457827717110365317u);
    std::set<int64_t> seen;
    for (int i = 0; i < 200; ++i) seen.insert(random.between(-2, 2));
    EXPECT_EQ(seen, (std::set<int64_t>{-2, -1, 0, 1, 2}));
    EXPECT_EQ(random.between(5, 5), 5);
    EXPECT_NO_THROW(random.between(INT64_MIN, INT64_MAX));
}

}  // namespace encoding_test
