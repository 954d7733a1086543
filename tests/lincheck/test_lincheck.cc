// Tests of the linearizability checker, with handwritten histories and with random histories that
// are compared against a brute-force search.
#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <sstream>

#include "history_file.h"
#include "lincheck.h"
#include "search.h"

namespace assent::lincheck {
namespace {

using Text = std::optional<std::string>;

Operation make(OpKind kind, int64_t from, int64_t to) {
    static uint64_t client = 0;
    Operation operation;
    operation.client = ++client;
    operation.kind = kind;
    operation.key = "k";
    operation.invoked_us = from;
    operation.returned_us = to;
    operation.outcome = Outcome::confirmed;
    return operation;
}
Operation put(int64_t from, int64_t to, const Text& value) {
    Operation operation = make(OpKind::put, from, to);
    operation.value = value;
    return operation;
}
Operation get(int64_t from, int64_t to, const Text& result) {
    Operation operation = make(OpKind::get, from, to);
    operation.found = result.has_value();
    operation.result = result;
    return operation;
}
Operation del(int64_t from, int64_t to, std::optional<bool> found = {}) {
    Operation operation = make(OpKind::del, from, to);
    operation.found = found;
    return operation;
}
Operation cas(int64_t from, int64_t to, const Text& old_value, const Text& value,
              std::optional<bool> swapped) {
    Operation operation = make(OpKind::cas, from, to);
    operation.old_value = old_value;
    operation.value = value;
    operation.swapped = swapped;
    return operation;
}
Operation with_observed_value(Operation failed_cas, const Text& observed) {
    failed_cas.found = observed.has_value();
    failed_cas.result = observed;
    return failed_cas;
}
Operation unknown(Operation operation) {
    operation.outcome = Outcome::unknown;
    return operation;
}
Operation cancelled(Operation operation) {
    operation.outcome = Outcome::cancelled;
    return operation;
}
Operation with_key(const std::string& key, Operation operation) {
    operation.key = key;
    return operation;
}

bool is_linearizable(const History& history) {
    const Report report = check(history);
    EXPECT_NE(report.verdict, Verdict::inconclusive);
    EXPECT_EQ(report.verdict == Verdict::not_linearizable, !report.text.empty());
    return report.verdict == Verdict::linearizable;
}

TEST(Lincheck, SequentialHistoryMustMatchEveryResponse) {
    EXPECT_TRUE(is_linearizable({}));
    EXPECT_TRUE(is_linearizable(
        {get(0, 1, {}), put(2, 3, "a"), get(4, 5, "a"), del(6, 7, true), del(8, 9, false)}));
    EXPECT_FALSE(is_linearizable({get(0, 1, "a")}));
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), get(2, 3, {})}));
    EXPECT_FALSE(is_linearizable({del(0, 1, true)}));
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), del(2, 3, false)}));
    EXPECT_TRUE(is_linearizable({put(0, 1, "a"), del(2, 3), get(4, 5, {})}));
}

TEST(Lincheck, ConcurrentOperationsMayTakeEitherOrder) {
    EXPECT_TRUE(is_linearizable({put(0, 10, "a"), get(1, 2, {}), get(3, 4, "a")}));
    EXPECT_FALSE(is_linearizable({put(0, 10, "a"), get(1, 2, "a"), get(3, 4, {})}));
    EXPECT_TRUE(is_linearizable({put(0, 10, "a"), put(0, 10, "b"), get(11, 12, "a")}));
    EXPECT_TRUE(is_linearizable({put(0, 10, "a"), put(0, 10, "b"), get(11, 12, "b")}));
    EXPECT_FALSE(
        is_linearizable({put(0, 10, "a"), put(0, 10, "b"), get(11, 12, "b"), get(13, 14, "a")}));
    // Operations that share a microsecond are concurrent.
    EXPECT_TRUE(is_linearizable({put(0, 5, "a"), get(5, 6, {})}));
}

TEST(Lincheck, DetectsStaleRead) {
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), put(2, 3, "b"), get(4, 5, "a")}));
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), put(2, 9, "b"), get(3, 4, "b"), get(5, 6, "a")}));
}

TEST(Lincheck, DetectsLostWrite) {
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), put(2, 3, "b"), get(4, 5, "b"), get(6, 7, "a")}));
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), del(2, 3, true), get(4, 5, "a")}));
}

TEST(Lincheck, UnknownOperationTakesEffectAtMostOnce) {
    EXPECT_TRUE(is_linearizable({unknown(put(0, 0, "a")), get(2, 3, {}), get(100, 101, {})}));
    EXPECT_TRUE(is_linearizable({unknown(put(0, 0, "a")), get(2, 3, {}), get(100, 101, "a")}));
    EXPECT_FALSE(is_linearizable({unknown(put(0, 0, "a")), get(2, 3, "a"), get(4, 5, {})}));
    EXPECT_FALSE(is_linearizable({unknown(put(4, 4, "a")), get(1, 3, "a")}));
    // This history would require the unknown put to take effect twice.
    EXPECT_FALSE(
        is_linearizable({unknown(put(0, 0, "a")), get(1, 2, "a"), put(3, 4, "b"), get(5, 6, "a")}));
    EXPECT_TRUE(is_linearizable({unknown(put(0, 0, "a")), unknown(put(0, 0, "a")), get(1, 2, "a"),
                                 put(3, 4, "b"), get(5, 6, "a")}));
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), unknown(cas(2, 2, "a", "b", {})), get(3, 4, "b"),
                                  put(5, 6, "a"), get(7, 8, "b")}));
    EXPECT_TRUE(is_linearizable({unknown(get(0, 0, "nonsense")), get(1, 2, {})}));
}

TEST(Lincheck, UnknownOperationsMayDependOnEachOther) {
    EXPECT_TRUE(is_linearizable({unknown(put(0, 0, "a")), unknown(cas(0, 0, "a", "b", {})),
                                 unknown(cas(0, 0, "b", "c", {})), get(5, 6, "c")}));
    EXPECT_FALSE(is_linearizable(
        {unknown(put(0, 0, "a")), unknown(cas(0, 0, "b", "c", {})), get(5, 6, "c")}));
    EXPECT_TRUE(is_linearizable(
        {put(0, 1, "a"), unknown(del(2, 2)), cas(3, 4, {}, "b", true), get(5, 6, "b")}));
    EXPECT_TRUE(is_linearizable({unknown(put(0, 0, "x")), del(1, 2, true), get(3, 4, {})}));
    EXPECT_TRUE(is_linearizable(
        {put(0, 1, "a"), unknown(put(2, 2, "x")), cas(3, 4, "a", "b", false), get(5, 6, "x")}));
    EXPECT_TRUE(is_linearizable(
        {put(0, 1, "a"), unknown(put(2, 2, "x")), cas(3, 4, "a", "b", {}), get(5, 6, "x")}));
}

TEST(Lincheck, CancelledOperationNeverTakesEffect) {
    EXPECT_TRUE(is_linearizable({cancelled(put(0, 1, "a")), get(2, 3, {})}));
    EXPECT_FALSE(is_linearizable({cancelled(put(0, 1, "a")), get(2, 3, "a")}));
}

TEST(Lincheck, CasSucceedsOnlyIfOldValueMatches) {
    EXPECT_TRUE(
        is_linearizable({cas(0, 1, {}, "a", true), cas(2, 3, "a", "b", true),
                         cas(4, 5, "b", {}, true), cas(6, 7, {}, {}, true), get(8, 9, {})}));
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), cas(2, 3, "b", "c", true)}));
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), cas(2, 3, "a", "c", false)}));
    EXPECT_FALSE(
        is_linearizable({put(0, 1, "a"), cas(2, 9, "a", "b", true), cas(2, 9, "a", "c", true)}));
    EXPECT_TRUE(is_linearizable(
        {put(0, 1, "a"), cas(2, 9, "a", "b", true), cas(2, 9, "a", "c", false), get(10, 11, "b")}));
    EXPECT_FALSE(is_linearizable(
        {put(0, 1, "a"), cas(2, 9, "a", "b", true), cas(2, 9, "a", "c", false), get(10, 11, "c")}));
}

TEST(Lincheck, ValueReportedByFailedCasIsChecked) {
    EXPECT_TRUE(
        is_linearizable({put(0, 1, "a"), with_observed_value(cas(2, 3, "b", "c", false), "a")}));
    EXPECT_FALSE(
        is_linearizable({put(0, 1, "a"), with_observed_value(cas(2, 3, "b", "c", false), "x")}));
    EXPECT_FALSE(
        is_linearizable({put(0, 1, "a"), with_observed_value(cas(2, 3, "b", "c", false), {})}));
    EXPECT_FALSE(
        is_linearizable({put(0, 1, "a"), with_observed_value(cas(2, 3, "a", "c", false), "a")}));
    EXPECT_FALSE(
        is_linearizable({put(0, 9, "b"), with_observed_value(cas(2, 3, "b", "c", false), "b")}));
}

TEST(Lincheck, CasWithoutReportedResultFollowsCurrentValue) {
    EXPECT_TRUE(is_linearizable({put(0, 1, "a"), cas(2, 3, "a", "b", {}), get(4, 5, "b")}));
    EXPECT_TRUE(is_linearizable({put(0, 1, "a"), cas(2, 3, "x", "b", {}), get(4, 5, "a")}));
    EXPECT_FALSE(is_linearizable({put(0, 1, "a"), cas(2, 3, "a", "b", {}), get(4, 5, "a")}));
}

TEST(Lincheck, KeysAreCheckedIndependently) {
    const History both{with_key("a", put(0, 1, "1")), with_key("b", put(0, 1, "2")),
                       with_key("a", get(2, 3, "1")), with_key("b", get(2, 3, "2"))};
    EXPECT_TRUE(is_linearizable(both));
    History invalid = both;
    invalid.push_back(with_key("b", get(4, 5, "1")));
    const Report report = check(invalid);
    EXPECT_EQ(report.verdict, Verdict::not_linearizable);
    EXPECT_NE(report.text.find("key \"b\""), std::string::npos) << report.text;
}

TEST(Lincheck, ReportNamesFirstInconsistentResponse) {
    History history;
    for (int i = 0; i < 50; ++i) {
        history.push_back(put(10 * i, 10 * i + 1, "v" + std::to_string(i)));
        history.push_back(get(10 * i + 2, 10 * i + 3, "v" + std::to_string(i)));
    }
    history[61].result = "v29";
    history[81].result = "v3";
    const std::string text = check(history).text;
    const size_t at = text.find("The first inconsistent response");
    ASSERT_NE(at, std::string::npos) << text;
    EXPECT_NE(text.find("0.000302     0.000303", at), std::string::npos) << text;
    EXPECT_NE(text.find("get: returned \"v29\"", at), std::string::npos) << text;
    EXPECT_NE(text.find("The key is then \"v30\"", at), std::string::npos) << text;
    EXPECT_NE(text.find("put \"v28\": done", at), std::string::npos) << text;
    EXPECT_EQ(text.find("v31"), std::string::npos) << text;
    EXPECT_LT(std::count(text.begin(), text.end(), '\n'), 20);
}

// The following tests generate random histories by simulating a correct register.

struct Shape {
    int operations = 7;
    int clients = 3;
    // The number of distinct values, or 0 if every write has a unique value.
    int values = 3;
    int unknown_percent = 20;
    // The mean pause between a client's operations, in units in which an operation takes about 10.
    int mean_pause = 10;
};

class HistoryGenerator {
  public:
    explicit HistoryGenerator(uint32_t seed) : random_(seed) {}

    // Generates a linearizable history in which each confirmed operation takes effect at one moment
    // between its invocation and its return.
    History make(const Shape& shape) {
        std::vector<int64_t> free_at(size_t(shape.clients), 0);
        std::vector<std::pair<int64_t, Operation>> by_moment;
        for (int i = 0; i < shape.operations; ++i) {
            const size_t c = random_below(size_t(shape.clients));
            const int64_t from =
                free_at[c] + 100 * int64_t(random_below(size_t(2 * shape.mean_pause)));
            const int64_t moment = from + 1000 * int64_t(random_below(10)) / 10 + int64_t(c);
            Operation operation = request(shape);
            operation.client = c;
            operation.invoked_us = from;
            operation.returned_us = moment + 100 * int64_t(random_below(10));
            operation.outcome = Outcome::confirmed;
            free_at[c] = operation.returned_us + 1;
            const bool lost = int(random_below(100)) < shape.unknown_percent;
            if (lost)
                operation.outcome = random_below(3) == 0 ? Outcome::cancelled : Outcome::unknown;
            // Some unknown operations take effect long after the client has given up.
            if (lost)
                by_moment.push_back(
                    {moment + (random_below(2) ? 0 : int64_t(random_below(20'000))), operation});
            else
                by_moment.push_back({moment, operation});
        }
        std::stable_sort(by_moment.begin(), by_moment.end(),
                         [](auto& a, auto& b) { return a.first < b.first; });
        Text key;
        History history;
        for (auto& [moment, operation] : by_moment) {
            const bool never = operation.outcome == Outcome::cancelled ||
                               (operation.outcome == Outcome::unknown && random_below(3) == 0);
            if (!never) apply_and_respond(operation, key);
            history.push_back(operation);
        }
        return history;
    }

    // Changes the response of one random confirmed operation.
    void corrupt_response(History& history, const Shape& shape) {
        for (;;) {
            Operation& operation = history[random_below(history.size())];
            if (operation.outcome != Outcome::confirmed || operation.kind == OpKind::put) continue;
            if (operation.kind == OpKind::del) {
                operation.found = !*operation.found;
            } else if (operation.kind == OpKind::cas) {
                operation.swapped = operation.swapped ? !*operation.swapped : random_below(2) == 0;
                operation.found.reset();
                operation.result.reset();
            } else {
                const Text before = operation.result;
                while (operation.result == before) operation.result = value(shape);
                operation.found = operation.result.has_value();
            }
            return;
        }
    }

    size_t random_below(size_t n) { return random_() % n; }

  private:
    Text value(const Shape& shape) {
        const size_t n = random_below(size_t(shape.values ? shape.values : written_) + 1);
        return n ? Text("v" + std::to_string(n)) : Text();
    }
    Text fresh_value(const Shape& shape) {
        return "v" +
               std::to_string(shape.values ? 1 + random_below(size_t(shape.values)) : ++written_);
    }
    // Returns the expected value for a cas. With unique values, it is a recent one or absent.
    Text old_value(const Shape& shape) {
        if (shape.values) return value(shape);
        return random_below(4) && written_ > 4
                   ? Text("v" + std::to_string(size_t(written_) - random_below(4)))
                   : Text();
    }

    Operation request(const Shape& shape) {
        Operation operation;
        operation.key = "k";
        switch (random_below(6)) {
            case 0:
                operation.kind = OpKind::cas;
                operation.old_value = old_value(shape);
                operation.value = random_below(4) ? fresh_value(shape) : Text();
                break;
            case 1: operation.kind = OpKind::del; break;
            case 2:
            case 3:
                operation.kind = OpKind::put;
                operation.value = fresh_value(shape);
                break;
            default: operation.kind = OpKind::get; break;
        }
        return operation;
    }

    void apply_and_respond(Operation& operation, Text& key) {
        const Text before = key;
        if (operation.kind == OpKind::put) key = operation.value;
        if (operation.kind == OpKind::del) key.reset();
        if (operation.kind == OpKind::cas && before == operation.old_value) key = operation.value;
        if (operation.outcome != Outcome::confirmed) return;
        if (operation.kind == OpKind::get || operation.kind == OpKind::del)
            operation.found = before.has_value();
        if (operation.kind == OpKind::get) operation.result = before;
        if (operation.kind != OpKind::cas) return;
        operation.swapped = before == operation.old_value;
        if (!*operation.swapped && random_below(2))
            operation = with_observed_value(operation, before);
        if (random_below(10) == 0) {
            operation.swapped.reset();
            operation.found.reset();
            operation.result.reset();
        }
    }

    std::mt19937 random_;
    int written_ = 0;
};

// A reference checker that tries every order and shares no code with the real one.
class BruteForceChecker {
  public:
    explicit BruteForceChecker(const History& history) : history_(history), done_(history.size()) {}
    bool exists(const Text& key = {}) {
        bool finished = true;
        for (size_t i = 0; i < history_.size(); ++i) {
            const Operation& operation = history_[i];
            if (done_[i] || operation.outcome == Outcome::cancelled) continue;
            finished = finished && operation.outcome != Outcome::confirmed;
            if (!may_be_next(operation)) continue;
            done_[i] = true;
            Text after = key;
            const bool found = apply_and_match(operation, after) && exists(after);
            done_[i] = false;
            if (found) return true;
        }
        return finished;
    }

  private:
    bool may_be_next(const Operation& operation) const {
        for (size_t i = 0; i < history_.size(); ++i) {
            const Operation& other = history_[i];
            if (!done_[i] && other.outcome == Outcome::confirmed &&
                other.returned_us < operation.invoked_us)
                return false;
        }
        return true;
    }
    static bool apply_and_match(const Operation& operation, Text& key) {
        const Text before = key;
        const bool equal = before == operation.old_value;
        if (operation.kind == OpKind::put) key = operation.value;
        if (operation.kind == OpKind::del) key.reset();
        if (operation.kind == OpKind::cas && equal) key = operation.value;
        if (operation.outcome != Outcome::confirmed) return true;
        if (operation.kind == OpKind::get) return before == operation.result;
        if (operation.kind == OpKind::del)
            return !operation.found || *operation.found == before.has_value();
        if (operation.kind == OpKind::put || !operation.swapped) return true;
        return *operation.swapped == equal &&
               (equal || !operation.found || before == operation.result);
    }

    const History& history_;
    std::vector<bool> done_;
};

Verdict check_with_repeatable_unknowns(const History& history) {
    Operations operations;
    for (const Operation& operation : history) operations.push_back(&operation);
    Budget budget{Limits()};
    return Search(make_steps(operations, kNeverReturns - 1), UnknownOutcomeMode::repeatedly, budget)
        .run();
}

TEST(Lincheck, AgreesWithBruteForceOnSmallRandomHistories) {
    int invalid = 0;
    for (uint32_t seed = 1; seed <= 6000; ++seed) {
        HistoryGenerator generator(seed);
        Shape shape;
        shape.operations = 4 + int(generator.random_below(4));
        shape.values = 1 + int(generator.random_below(3));
        shape.unknown_percent = int(generator.random_below(3)) * 30;
        shape.mean_pause = 1 + int(generator.random_below(15));
        History history = generator.make(shape);
        ASSERT_TRUE(is_linearizable(history)) << "seed " << seed << "\n" << check(history).text;
        const bool can_be_corrupted =
            std::any_of(history.begin(), history.end(), [](const Operation& operation) {
                return operation.outcome == Outcome::confirmed &&
                       (operation.kind == OpKind::get ||
                        (operation.kind == OpKind::del && operation.found));
            });
        if (!can_be_corrupted) continue;
        generator.corrupt_response(history, shape);
        const bool is_valid = BruteForceChecker(history).exists();
        ASSERT_EQ(is_linearizable(history), is_valid) << "seed " << seed;
        if (is_valid) {
            ASSERT_EQ(check_with_repeatable_unknowns(history), Verdict::linearizable)
                << "seed " << seed;
        }
        invalid += !is_valid;
    }
    EXPECT_GT(invalid, 2000);
}

TEST(Lincheck, AcceptsLongRandomHistoriesAndDetectsMostCorruptions) {
    int invalid = 0;
    for (uint32_t seed = 1; seed <= 20; ++seed) {
        HistoryGenerator generator(seed);
        Shape shape;
        shape.operations = 3000;
        shape.clients = 1 + int(generator.random_below(12));
        shape.values = 0;
        shape.unknown_percent = 5;
        History history = generator.make(shape);
        ASSERT_TRUE(is_linearizable(history)) << "seed " << seed << "\n" << check(history).text;
        generator.corrupt_response(history, shape);
        invalid += !is_linearizable(history);
    }
    EXPECT_GT(invalid, 13);
}

TEST(Lincheck, HandlesManyConcurrentOperations) {
    History history;
    for (int i = 0; i < 14; ++i) history.push_back(put(0, 1000, "v" + std::to_string(i)));
    for (int i = 0; i < 14; ++i) history.push_back(get(0, 1000, "v" + std::to_string(i)));
    EXPECT_TRUE(is_linearizable(history));
    history.push_back(get(1001, 1002, "nonsense"));
    EXPECT_FALSE(is_linearizable(history));
}

TEST(Lincheck, HandlesManyUnknownOperations) {
    History history;
    for (int i = 0; i < 300; ++i) {
        const std::string v = "v" + std::to_string(i);
        history.push_back(unknown(put(10 * i, 0, v)));
        if (i % 3 == 0) history.push_back(get(10 * i + 1, 10 * i + 2, v));
        if (i % 7 == 0) history.push_back(del(10 * i + 3, 10 * i + 4, true));
        history.push_back(put(10 * i + 5, 10 * i + 6, "w"));
    }
    EXPECT_TRUE(is_linearizable(history));
    history.push_back(get(4000, 4001, "nonsense"));
    EXPECT_FALSE(is_linearizable(history));
}

TEST(Lincheck, IsInconclusiveWhenLimitIsExceeded) {
    History history;
    for (int i = 0; i < 40; ++i) history.push_back(put(0, 1000, "v" + std::to_string(i)));
    history.push_back(get(1001, 1002, "nonsense"));
    Limits few_steps;
    few_steps.steps = 100'000;
    Report report = check(history, few_steps);
    EXPECT_EQ(report.verdict, Verdict::inconclusive);
    EXPECT_LE(report.steps, 100'001u);
    Limits little_memory;
    little_memory.memory_bytes = 1 << 20;
    report = check(history, little_memory);
    EXPECT_EQ(report.verdict, Verdict::inconclusive);
    EXPECT_LT(report.steps, 1'000'000u);
    Limits short_time;
    short_time.seconds = 0.05;
    EXPECT_EQ(check(history, short_time).verdict, Verdict::inconclusive);
}

// Tests of the history file parser.

Result<void> read(const std::string& text, History& history) {
    std::istringstream in(text);
    return read_history(in, "a.json", history);
}

TEST(HistoryFile, ParsesEveryField) {
    History parsed;
    ASSERT_TRUE(read(
        R"({"client":1,"op":"put","key":"k","value":"v","invoked_us":5,"returned_us":9,)"
        R"("outcome":"confirmed"})"
        "\n"
        "\n"
        R"({"client":2,"op":"cas","key":"k","old":null,"value":"v","invoked_us":-1,"returned_us":null,)"
        R"("outcome":"unknown","x":[]})"
        "\n"
        R"({"client":2,"op":"cas","key":"k","old":"o","value":null,"invoked_us":1,"returned_us":2,)"
        R"("outcome":"confirmed","swapped":false,"result":"r"})"
        "\n"
        R"({"client":3,"op":"get","key":"k","invoked_us":1,"returned_us":2,)"
        R"("outcome":"confirmed","found":false})"
        "\n"
        R"({"client":3,"op":"get","key":"k","invoked_us":1,"returned_us":2,)"
        R"("outcome":"confirmed","result":""})"
        "\n"
        R"({"client":3,"op":"del","key":"k","invoked_us":1,)"
        R"("outcome":"failed"})"
        "\n"
        R"({"client":3,"op":"del","key":"k","invoked_us":1,"returned_us":2,)"
        R"("outcome":"confirmed","found":true})"
        "\n",
        parsed));
    ASSERT_EQ(parsed.size(), 7u);
    EXPECT_EQ(parsed[0].value, "v");
    EXPECT_EQ(parsed[0].returned_us, 9);
    EXPECT_EQ(parsed[0].outcome, Outcome::confirmed);
    EXPECT_EQ(parsed[1].old_value, std::nullopt);
    EXPECT_EQ(parsed[1].outcome, Outcome::unknown);
    EXPECT_EQ(parsed[2].old_value, "o");
    EXPECT_EQ(parsed[2].swapped, false);
    EXPECT_EQ(parsed[2].result, "r");
    EXPECT_EQ(parsed[2].found, true);
    EXPECT_EQ(parsed[3].found, false);
    EXPECT_EQ(parsed[4].result, "");
    EXPECT_EQ(parsed[5].outcome, Outcome::cancelled);
    EXPECT_EQ(parsed[6].found, true);
}

TEST(HistoryFile, ErrorNamesLineAndCause) {
    const std::string good = R"({"client":1,"op":"get","key":"k","invoked_us":1,"returned_us":2,)"
                             R"("outcome":"confirmed","found":false})";
    const std::pair<const char*, const char*> cases[] = {
        {"hello", "not a JSON object"},
        {"[]", "not a JSON object"},
        {R"({"op":"get"})", "\"client\" is missing"},
        {R"({"client":1,"op":"scan"})", "\"scan\""},
        {R"({"client":1,"op":"get","key":7})", "\"key\""},
        {R"({"client":1,"op":"put","key":"k","invoked_us":1,"outcome":"unknown"})", "\"value\""},
        {R"({"client":1,"op":"get","key":"k","invoked_us":1,"outcome":"confirmed","found":false})",
         "\"returned_us\""},
        {R"({"client":1,"op":"get","key":"k","invoked_us":3,"returned_us":2,)"
         R"("outcome":"confirmed","found":false})",
         "before it was invoked"},
        {R"({"client":1,"op":"get","key":"k","invoked_us":1,"returned_us":2,)"
         R"("outcome":"confirmed"})",
         "\"found\""},
        {R"({"client":1,"op":"get","key":"k","invoked_us":1,"returned_us":2,)"
         R"("outcome":"confirmed","found":true})",
         "contradict"},
    };
    for (const auto& [line, expected_error] : cases) {
        History parsed;
        const auto result = read(good + "\n" + line + "\n", parsed);
        ASSERT_FALSE(result) << line;
        EXPECT_NE(result.error().find("a.json, line 2: "), std::string::npos) << result.error();
        EXPECT_NE(result.error().find(expected_error), std::string::npos) << result.error();
    }
}

}  // namespace
}  // namespace assent::lincheck
