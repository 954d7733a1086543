// Measures the cost of queries and of applying writes in batches of 64, as the application thread
// does.
#include <benchmark/benchmark.h>

#include <cstdlib>
#include <filesystem>
#include <random>

#include "common/codec/kv_requests.h"
#include "daemon/kv/kv.h"

namespace assent::kv {
namespace {

constexpr uint64_t kKeys = 100'000;
constexpr size_t kBatch = 64;

class Store {
  public:
    Store() {
        std::string name =
            (std::filesystem::temp_directory_path() / "assent-bench-XXXXXX").string();
        if (!::mkdtemp(name.data())) throw Failure("cannot create a temporary directory");
        dir_ = name;
        KvOptions options;
        options.dir = dir_ + "/kv";
        kv_ = std::make_unique<Kv>(options);
    }
    ~Store() {
        kv_.reset();
        std::filesystem::remove_all(dir_);
    }
    static std::string key(uint64_t n) { return "key" + std::to_string(n * 7919 % kKeys); }

    // Creates the next batch outside the measured time.
    template <typename Request> std::vector<EntryPtr> batch(Request request) {
        std::vector<EntryPtr> out;
        for (size_t i = 0; i < kBatch; ++i) {
            Entry e;
            e.index = Index(++last_);
            e.data = request(last_);
            out.push_back(std::make_shared<Entry>(std::move(e)));
        }
        return out;
    }
    Kv& kv() { return *kv_; }

  private:
    std::string dir_;
    std::unique_ptr<Kv> kv_;
    uint64_t last_ = 0;
};

template <typename Request> void apply(benchmark::State& state, Request request) {
    Store store;
    std::vector<AppliedResult> results;
    for (auto unused : state) {
        (void)unused;
        state.PauseTiming();
        const auto batch = store.batch(request);
        results.clear();
        state.ResumeTiming();
        store.kv().apply(batch, results);
    }
    state.SetItemsProcessed(int64_t(state.iterations() * kBatch));
}

void put_256(benchmark::State& state) {
    const std::string value(256, 'v');
    apply(state, [&](uint64_t n) { return encode_put(Store::key(n), value); });
}
BENCHMARK(put_256);

void cas_256(benchmark::State& state) {
    const std::string value(256, 'v');
    apply(state, [&](uint64_t n) {
        return encode_cas(Store::key(n), n > kKeys ? std::optional(value) : std::nullopt, value);
    });
}
BENCHMARK(cas_256);

void del_absent(benchmark::State& state) {
    apply(state, [](uint64_t n) { return encode_del(Store::key(n)); });
}
BENCHMARK(del_absent);

void get_256(benchmark::State& state) {
    Store store;
    std::vector<AppliedResult> results;
    const std::string value(256, 'v');
    for (uint64_t n = 0; n < kKeys; n += kBatch) {
        store.kv().apply(store.batch([&](uint64_t i) { return encode_put(Store::key(i), value); }),
                         results);
    }
    uint64_t n = 0;
    for (auto unused : state) {
        (void)unused;
        benchmark::DoNotOptimize(store.kv().query(encode_get(Store::key(++n)), Index(1)));
    }
    state.SetItemsProcessed(int64_t(state.iterations()));
}
BENCHMARK(get_256);

// Reads from two million keys in batches, as ApplicationRunner does. Set BENCH_KEYS to change the
// number of keys.
void get_from_large_store(benchmark::State& state) {
    constexpr size_t kPrefetchBatch = 16;
    const char* number = std::getenv("BENCH_KEYS");
    const uint64_t keys = number ? std::strtoull(number, nullptr, 10) : 2'000'000;
    Store store;
    std::vector<AppliedResult> results;
    const std::string value(100, 'v');
    const auto key = [](uint64_t n) { return "key" + std::to_string(n); };
    for (uint64_t n = 0; n < keys; n += kBatch) {
        while (!store.kv().poll_ready()) {
        }
        store.kv().apply(store.batch(
                             [&](uint64_t i) { return encode_put(key(i * 7'919 % keys), value); }),
                         results);
        results.clear();
    }
    std::minstd_rand random;
    for (auto unused : state) {
        (void)unused;
        std::vector<std::string> queries;
        for (size_t i = 0; i < kPrefetchBatch; ++i)
            queries.push_back(encode_get(key(random() % keys)));
        store.kv().prefetch({queries.begin(), queries.end()});
        for (const std::string& q : queries)
            benchmark::DoNotOptimize(store.kv().query_from_store(q, Index(1)));
        store.kv().end_prefetch();
    }
    state.SetItemsProcessed(int64_t(state.iterations() * kPrefetchBatch));
}
BENCHMARK(get_from_large_store)->Iterations(60'000);

}  // namespace
}  // namespace assent::kv

BENCHMARK_MAIN();
