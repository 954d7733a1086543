// Fuzzes the kv application with arbitrary writes and queries. Every write that passes validation
// must be applied, and the results must match those of a std::map model. The store is reused
// between inputs and is emptied after each one.
#include <pthread.h>
#include <signal.h>

#include <filesystem>
#include <map>

#include "common/codec/kv_requests.h"
#include "consensus/core/assert.h"
#include "daemon/kv/kv.h"
#include "input.h"
#include "proto/kv.pb.h"

namespace {

using namespace assent;

using Model = std::map<std::string, std::string, std::less<>>;

// Applies a write to the model and returns the expected result.
kv::WriteResult apply_to_model(const kv::Write& write, Model& model) {
    kv::WriteResult result;
    const auto it = model.find(write.key);
    if (write.kind == kv::WriteKind::cas) {
        const std::optional<std::string_view> now =
            it == model.end() ? std::nullopt : std::optional<std::string_view>(it->second);
        result.done = now == write.old_value;
        if (!result.done && now) result.current = *now;
    }
    if (!result.done) return result;
    if (write.value)
        model.insert_or_assign(std::string(write.key), std::string(*write.value));
    else if (it != model.end())
        model.erase(it);
    return result;
}

class Store {
  public:
    Store() {
        ASSENT_ASSERT(::mkdtemp(directory_.data()));
        kv::KvOptions options;
        options.dir = directory_ + "/kv";
        options.flush_on_close = false;
        // Block signals while RocksDB starts its threads, so that libFuzzer's alarm is delivered to
        // the main thread.
        sigset_t all, before;
        sigfillset(&all);
        pthread_sigmask(SIG_BLOCK, &all, &before);
        kv_ = std::make_unique<kv::Kv>(options);
        pthread_sigmask(SIG_SETMASK, &before, nullptr);
    }
    ~Store() {
        kv_.reset();
        std::filesystem::remove_all(directory_);
    }

    // Processes a batch of writes, all of which are decided before the first is applied.
    void write(const std::vector<std::string>& requests) {
        std::vector<EntryPtr> entries;
        std::map<Index, kv::WriteResult> expected;
        for (const std::string& request : requests) {
            // Skip invalid writes, and the txns and lease operations that fuzz_leases.cc covers.
            if (!kv_->inspect_write(request) || kv::is_extended_kind(kv::kind_of(request)))
                continue;
            auto entry = std::make_shared<Entry>();
            entry->index = applied_ = next(applied_);
            entry->epoch = Epoch(1);
            entry->data = request;
            expected[entry->index] = apply_to_model(*kv::decode_write(entry->data), model_);
            entries.push_back(std::move(entry));
        }
        if (entries.empty()) return;
        std::vector<AppliedResult> results;
        kv_->apply(entries, results);
        auto result = results.begin();
        for (const auto& [index, wanted] : expected) {
            const bool reported = result != results.end() && result->index == index;
            const auto actual = kv::decode_result(reported ? result->result : std::string());
            ASSENT_ASSERT(actual && actual->done == wanted.done &&
                          actual->current == wanted.current);
            ASSENT_ASSERT(*kv_->find_result(index) == (reported ? result->result : std::string()));
            if (reported) ++result;
        }
        ASSENT_ASSERT(result == results.end());
    }

    void query(const std::string& request) {
        const auto response = kv_->query(request, applied_);
        if (!response) {
            ASSENT_ASSERT(!response.error().empty());
            return;
        }
        pb::KvQuery query;
        ASSENT_ASSERT(query.ParseFromString(request));
        if (query.has_get()) {
            const auto actual = kv::decode_get(*response);
            const auto it = model_.find(query.get().key());
            ASSENT_ASSERT(actual && actual->index == applied_ &&
                          actual->value.has_value() == (it != model_.end()));
            ASSENT_ASSERT(!actual->value || *actual->value == it->second);
        } else if (query.has_scan()) {
            check_scan(query.scan(), *response);
        }
    }

    void clear() {
        std::vector<std::string> requests;
        for (const auto& [key, value] : model_) requests.push_back(kv::encode_del(key));
        write(requests);
        ASSENT_ASSERT(model_.empty());
        query(kv::encode_scan("", 0));
    }

  private:
    void check_scan(const pb::KvScan& scan, const std::string& response) {
        const auto actual = kv::decode_scan(response);
        ASSENT_ASSERT(actual && actual->index == applied_);
        // No scan has been started, so any request to continue one must be reported as gone.
        ASSENT_ASSERT(actual->is_expired == (scan.scan() != 0));
        if (actual->is_expired) return;
        auto it = model_.lower_bound(scan.prefix());
        if (scan.has_start_after() && scan.start_after() >= scan.prefix())
            it = model_.upper_bound(scan.start_after());
        for (const auto& [key, value] : actual->entries) {
            ASSENT_ASSERT(it != model_.end() && it->first.starts_with(scan.prefix()));
            ASSENT_ASSERT(it->first == key && it->second == value);
            ++it;
        }
        ASSENT_ASSERT(actual->has_more ==
                      (it != model_.end() && it->first.starts_with(scan.prefix())));
    }

    std::string directory_ = "/tmp/assent-fuzz-XXXXXX";
    std::unique_ptr<kv::Kv> kv_;
    Model model_;
    Index applied_;
};

// Returns a valid write or query from the client encoders, using a small set of short keys.
std::string make_valid_request(uint8_t selector, fuzz::Input& input) {
    const std::string key(1 + selector / 64, char('a' + input.byte() % 4));
    const std::string_view first = input.piece();
    switch (selector / 8 % 8) {
        case 0: return kv::encode_put(key, first);
        case 1: return kv::encode_del(key);
        case 2: return kv::encode_cas(key, first, input.piece());
        case 3: return kv::encode_cas(key, {}, first);
        case 4: return kv::encode_cas(key, first, {});
        case 5: return kv::encode_get(key);
        case 6: return kv::encode_scan(first, input.byte() % 4);
        default: return kv::encode_scan(first, input.byte() % 4, key);
    }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    static Store store;
    fuzz::Input input(data, size);
    std::vector<std::string> batch;
    while (!input.empty()) {
        const uint8_t selector = input.byte();
        const std::string request =
            selector & 1 ? std::string(input.piece()) : make_valid_request(selector, input);
        if (selector & 2) batch.push_back(request);
        if (selector & 4) {
            store.write(batch);
            batch.clear();
            store.query(request);
        }
    }
    store.write(batch);
    store.clear();
    return 0;
}
