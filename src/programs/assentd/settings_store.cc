#include "programs/assentd/settings_store.h"

#include <map>

#include "base/crc32c.h"
#include "ledger/directory.h"
#include "settings/document.h"

namespace assent {
namespace {

class SettingsStore final : public Application {
  public:
    SettingsStore(ledger::Env& env, const std::string& directory)
        : env_(env), path_(directory + kSettingsStoreFile) {
        if (const auto made = ledger::make_durable_directory(env, directory, 0700); !made)
            throw Failure(made.error() + ". Check the disk");
        if (const auto read = settings::read_sealed_file(path_, state_); !read)
            throw DamagedStore(read.error());
        durable_ = state_.applied();
    }

    const char* kind() const override { return "settings"; }
    ClusterId cluster() const override { return {state_.cluster_high(), state_.cluster_low()}; }
    Index durable_applied() const override { return Index(durable_); }
    uint64_t digest() override { return crc32c(state_.settings().SerializeAsString()); }

    Result<WriteTraits> inspect_write(std::string_view request) const override try {
        pb::SettingsWrite write;
        if (!write.ParseFromArray(request.data(), int(request.size())) ||
            write.settings().version() <= write.expected_version())
            return Error{"the write is malformed. Change the settings with 'assentctl config'"};
        settings::validate_document(write.settings());
        // It must be possible to revoke a key while a disk is full.
        return WriteTraits{.may_use_disk_reserve = true};
    } catch (const Failure& failure) {
        return Error{failure.what()};
    }

    size_t apply(const std::vector<EntryPtr>& entries,
                 std::vector<AppliedResult>& results) override {
        constexpr size_t kMaxKeptResults = 256;
        bool has_changed = false;
        for (const EntryPtr& entry : entries) {
            state_.set_applied(entry->index.value);
            if (entry->kind == EntryKind::config && entry->config) {
                // The survivor of a recovery may be the node that was leaving.
                const bool is_new_cluster = entry->config->cluster != cluster();
                if (is_new_cluster && state_.has_settings() &&
                    settings::cancel_removals(*state_.mutable_settings()))
                    state_.mutable_settings()->set_version(state_.settings().version() + 1);
                has_changed |= is_new_cluster;
                state_.set_cluster_high(entry->config->cluster.high);
                state_.set_cluster_low(entry->config->cluster.low);
            }
            if (entry->kind != EntryKind::write) continue;
            pb::SettingsWrite write;
            const bool is_valid = write.ParseFromString(entry->data) &&
                                  write.expected_version() == state_.settings().version();
            if (is_valid) *state_.mutable_settings() = write.settings();
            has_changed |= is_valid;
            results_[entry->index] = is_valid ? "" : "conflict";
            if (!is_valid) results.push_back({entry->index, results_[entry->index]});
            if (results_.size() > kMaxKeptResults) results_.erase(results_.begin());
        }
        if (has_changed) request_flush();
        return entries.size();
    }

    // A failure is harmless, because the ledger keeps all entries after the durable index.
    void request_flush() override {
        if (durable_ != state_.applied() && store(state_)) durable_ = state_.applied();
    }

    Result<std::string> find_result(Index index) override {
        if (results_.contains(index)) return results_.at(index);
        return Error{"the result is no longer available"};
    }
    Result<std::string> query(std::string_view, Index) override {
        return state_.settings().SerializeAsString();
    }

    Result<SnapshotChunk> save_snapshot_chunk(size_t bytes) override {
        if (!outgoing_) outgoing_ = {Index(state_.applied()), settings::seal_message(state_)};
        SnapshotChunk chunk{outgoing_->index, outgoing_->bytes.substr(0, bytes)};
        outgoing_->bytes.erase(0, bytes);
        return chunk;
    }
    void end_save() override { outgoing_.reset(); }
    Result<void> load_snapshot_chunk(std::string_view bytes) override {
        if (incoming_.size() + bytes.size() > 2 * settings::kMaxDocumentBytes)
            return Error{"the snapshot of the settings is too large"};
        incoming_ += bytes;
        return {};
    }
    Result<void> install_snapshot(Index index, const ClusterId& cluster) override {
        pb::SettingsFile loaded;
        if (!settings::unseal_message(incoming_, loaded) || loaded.applied() != index.value ||
            ClusterId{loaded.cluster_high(), loaded.cluster_low()} != cluster)
            return Error{"the snapshot of the settings is damaged or belongs to another cluster"};
        if (Result<void> stored = store(loaded); !stored) return stored;
        state_ = std::move(loaded);
        durable_ = index.value;
        results_.clear();
        return {};
    }
    void end_load() override { incoming_.clear(); }

  private:
    Result<void> store(const pb::SettingsFile& state) {
        return ledger::replace_file_durably(env_, path_, settings::seal_message(state));
    }

    ledger::Env& env_;
    const std::string path_;
    pb::SettingsFile state_;
    std::atomic<uint64_t> durable_;
    std::map<Index, std::string> results_;
    // The rest of the snapshot that is being saved, and the start of the one that is being loaded.
    std::optional<SnapshotChunk> outgoing_;
    std::string incoming_;
};

}  // namespace

std::unique_ptr<Application> open_settings_store(ledger::Env& env, const std::string& directory) {
    return std::make_unique<SettingsStore>(env, directory);
}

}  // namespace assent
