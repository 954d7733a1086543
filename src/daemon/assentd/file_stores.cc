#include "daemon/assentd/file_stores.h"

#include <fmt/format.h>

#include <map>

#include "common/base/crc32c.h"
#include "common/base/quarantine_files.h"
#include "common/settings/document.h"
#include "consensus/ledger/directory.h"

namespace assent {
namespace {

// Saves, loads and transfers the file.
class FileStore : public Application {
  public:
    FileStore(ledger::Env& env, const std::string& directory, const char* file)
        : env_(env), path_(directory + file) {
        if (const auto made = ledger::make_durable_directory(env, directory, 0700); !made)
            throw Failure(made.error() + ". Check the disk");
        settings::refuse_unknown_format(path_);
        if (const auto read = settings::read_sealed_file(path_, state_); !read)
            throw DamagedStore(read.error());
        durable_ = state_.applied();
    }

    ClusterId cluster() const override { return {state_.cluster_high(), state_.cluster_low()}; }
    Index durable_applied() const override { return Index(durable_); }
    uint64_t digest() override { return crc32c(state_.settings().SerializeAsString()); }

    // A failure is harmless, because the ledger keeps all entries after the durable index.
    void request_flush() override {
        if (durable_ != state_.applied() && store(state_)) durable_ = state_.applied();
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
            return Error{"the snapshot is too large"};
        incoming_ += bytes;
        return {};
    }
    Result<void> check_snapshot(Index index, const ClusterId& cluster) const override {
        pb::SettingsFile loaded;
        if (!settings::unseal_message(incoming_, loaded, settings::kMinBackupSealFormat) ||
            loaded.applied() != index.value ||
            (cluster && ClusterId{loaded.cluster_high(), loaded.cluster_low()} != cluster))
            return Error{"the snapshot is damaged, or belongs to another application or history"};
        return {};
    }
    Result<void> install_snapshot(Index index, const ClusterId& cluster) override {
        if (Result<void> checked = check_snapshot(index, cluster); !checked) return checked;
        pb::SettingsFile loaded;
        settings::unseal_message(incoming_, loaded, settings::kMinBackupSealFormat);
        if (Result<void> stored = store(loaded); !stored) return stored;
        state_ = std::move(loaded);
        durable_ = index.value;
        results_.clear();
        return {};
    }
    void end_load() override { incoming_.clear(); }

  protected:
    void set_cluster(const ClusterId& id) {
        state_.set_cluster_high(id.high);
        state_.set_cluster_low(id.low);
    }

    pb::SettingsFile state_;
    // The results of the most recent writes.
    std::map<Index, std::string> results_;

  private:
    Result<void> store(const pb::SettingsFile& state) {
        return ledger::replace_file_durably(env_, path_, settings::seal_message(state));
    }

    ledger::Env& env_;
    const std::string path_;
    std::atomic<uint64_t> durable_;
    // The rest of the snapshot that is being saved, and the start of the one that is being loaded.
    std::optional<SnapshotChunk> outgoing_;
    std::string incoming_;
};

class SettingsStore final : public FileStore {
  public:
    using FileStore::FileStore;

    const char* kind() const override { return "settings"; }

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
                set_cluster(entry->config->cluster);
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

    Result<std::string> find_result(Index index) override {
        if (results_.contains(index)) return results_.at(index);
        return Error{"the result is no longer available"};
    }
    Result<std::string> query(std::string_view, Index) override {
        return state_.settings().SerializeAsString();
    }
};

class SubscriberStore final : public FileStore {
  public:
    SubscriberStore(ledger::Env& env, const std::string& directory, uint64_t max_write_bytes,
                    uint64_t save_interval_bytes)
        : FileStore(env, directory, kSubscriberStoreFile), max_write_bytes_(max_write_bytes),
          save_interval_bytes_(save_interval_bytes) {}
    // The index proves which entries were confirmed, so that the node notices if the group loses
    // them while it is stopped (rule R16).
    ~SubscriberStore() override { FileStore::request_flush(); }

    const char* kind() const override { return "subscribers"; }

    Result<WriteTraits> inspect_write(std::string_view request) const override {
        if (request.size() <= max_write_bytes_) return WriteTraits{.has_empty_result = true};
        return Error{fmt::format("the write is {} bytes long, but max_write_bytes is {}",
                                 request.size(), max_write_bytes_)};
    }

    size_t apply(const std::vector<EntryPtr>& entries, std::vector<AppliedResult>&) override {
        const ClusterId previous_cluster = cluster();
        for (const EntryPtr& entry : entries) {
            state_.set_applied(entry->index.value);
            unsaved_bytes_ += accounted_bytes(*entry);
            if (entry->config) set_cluster(entry->config->cluster);
        }
        if (unsaved_bytes_ >= save_interval_bytes_ || cluster() != previous_cluster) {
            unsaved_bytes_ = 0;
            request_flush();
        }
        return entries.size();
    }

    Result<std::string> find_result(Index) override { return std::string(); }
    Result<std::string> query(std::string_view, Index) override {
        return Error{"a group of subscribers has no state to read. Use 'assentctl subscribe'"};
    }

  private:
    const uint64_t max_write_bytes_;
    const uint64_t save_interval_bytes_;
    uint64_t unsaved_bytes_ = 0;
};

}  // namespace

std::unique_ptr<Application> open_settings_store(ledger::Env& env, const std::string& directory) {
    return std::make_unique<SettingsStore>(env, directory, kSettingsStoreFile);
}

std::unique_ptr<Application> open_subscriber_store(ledger::Env& env, const std::string& directory,
                                                   uint64_t max_write_bytes,
                                                   uint64_t save_interval_bytes) {
    return std::make_unique<SubscriberStore>(env, directory, max_write_bytes, save_interval_bytes);
}

}  // namespace assent
