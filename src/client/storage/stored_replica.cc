#include "client/storage/stored_replica.h"

#include <fmt/format.h>
#include <poll.h>

#include <array>
#include <cstdio>
#include <cstdlib>

#include "assent/runtime.h"
#include "common/base/service_manager.h"

namespace assent::storage {

namespace {

// A batch ends after this time at the latest, because its clients wait for the commit.
constexpr std::chrono::milliseconds kMaxBatchDuration{10};
// A sync starts after this time or this volume of writes, which bounds the replay after a crash.
constexpr std::chrono::seconds kSyncInterval{5};
constexpr size_t kMaxUnsyncedBytes = 32U << 20;
// A storage writes about one page even for a small write.
constexpr size_t kOverheadBytesPerWrite = 4096;

void require_ok(cs_error_t error, const char* operation) {
    if (error != CS_OK)
        throw Failure(fmt::format("cannot {}: {}", operation, assent_error_detail()));
}

// Under `assent-try verify`, later writes get time to reveal a view that they can change.
void check_view_if_verifying(const Functions& functions, const Functions::View& view) {
    static const bool kIsVerifying = std::getenv("ASSENT_TRY_VERIFY") != nullptr;
    if (!kIsVerifying) return;
    const uint64_t first = functions.compute_checksum(view);
    std::this_thread::sleep_for(std::chrono::milliseconds(25));
    if (functions.compute_checksum(view) != first) {
        throw std::logic_error(
            "a view has changed after freeze returned it. Copy the state in freeze, or use a "
            "snapshot that later writes do not affect");
    }
}

}  // namespace

void log_message(std::string_view group, std::string_view message) {
    (void)std::fputs(fmt::format("assent: group {}: {}\n", group, message).c_str(), stderr);
}

StoredReplica::StoredReplica(const Functions& functions, const StoreDirectory& directory,
                             const assent_storage_options_t& options)
    : functions_(functions), directory_(directory), options_(options),
      store_(std::in_place, functions, directory, options.version),
      durable_index_(store_->position().index) {}

StoredReplica::~StoredReplica() {
    (void)assent_finalize(handle_);
    jobs_.abandon();
}

// A handle that is finalized inside a callback makes the daemon name the write that has failed.
template <auto kMethod, typename... Arguments>
void StoredReplica::forward(assent_handle_t handle, Arguments... arguments, void* context) {
    auto& self = *static_cast<StoredReplica*>(context);
    try {
        (self.*kMethod)(arguments...);
    } catch (...) {
        self.failure_ = std::current_exception();
        (void)assent_finalize(handle);
    }
}

void StoredReplica::attach() {
    using Self = StoredReplica;
    const std::string spool = directory_.temporary();
    assent_model_v1_data_t model{};
    model.model = ASSENT_MODEL_V1;
    model.size = sizeof model;
    model.flags = ASSENT_LATE_DIGESTS | ASSENT_PREFER_SNAPSHOTS | ASSENT_STAMP_ALL_WRITES;
    if (store_->has_existing_data()) model.flags |= ASSENT_EXISTING_DATA;
    model.group = options_.group;
    model.address = options_.address;
    model.version = options_.version;
    model.spool = spool.c_str();
    model.attached = forward<&Self::handle_attached, const assent_application_state_t*>;
    model.prepare = forward<&Self::handle_prepare, const assent_entry_t*>;
    model.confirm = forward<&Self::handle_confirm, const assent_entry_t*>;
    model.query = forward<&Self::handle_query, uint64_t, const void*, size_t>;
    model.checkpoint_requested = forward<&Self::handle_checkpoint_request, uint64_t>;
    model.digest = forward<&Self::handle_digest, uint64_t>;
    model.snapshot_save = forward<&Self::handle_save, uint64_t, int>;
    model.snapshot_load =
        forward<&Self::handle_load, uint64_t, int, uint64_t, uint64_t, const assent_cluster_id_t*>;
    model.snapshot_test = forward<&Self::handle_test, uint64_t, int, uint64_t>;
    require_ok(assent_model_initialize(&handle_, ASSENT_MODEL_V1, &model, this), "attach");
    const Position& position = store_->position();
    require_ok(assent_application_attach(handle_, position.index, &position.cluster), "attach");
}

void StoredReplica::run(int stop_fd) {
    attach();
    std::array<pollfd, 3> fds{{{-1, POLLIN, 0}, {jobs_.fd(), POLLIN, 0}, {stop_fd, POLLIN, 0}}};
    auto& [daemon, jobs, stop] = fds;
    require_ok(assent_fd_get(handle_, &daemon.fd), "attach");
    notify_service_manager("READY=1");
    while (!stop.revents) {
        const auto wait = is_syncing_ ? Clock::duration::max() : sync_due_ - Clock::now();
        const auto timeout = std::chrono::ceil<std::chrono::milliseconds>(
            std::clamp<Clock::duration>(wait, {}, std::chrono::hours(1)));
        if (::poll(fds.data(), fds.size(), int(timeout.count())) < 0) continue;
        if (daemon.revents) {
            const cs_error_t error = assent_dispatch(handle_, CS_DISPATCH_ALL);
            if (failure_) std::rethrow_exception(failure_);
            require_ok(error, "receive from assentd");
            finish_batch();
        }
        if (jobs.revents) jobs_.run_completions();
        if (loaded_ && jobs_.is_idle()) install_loaded_store();
        sync_if_due();
    }
    notify_service_manager("STOPPING=1");
    (void)assent_finalize(handle_);
    jobs_.abandon();
    if (durable_index_ < store_->position().index) store_->commit(true);
}

// ---- Requests

void StoredReplica::handle_attached(const assent_application_state_t* state) {
    if (state->state == ASSENT_REFUSED) throw Failure(state->reason, state->exit_code);
    if (state->state == ASSENT_DETACHED)
        return log_message(options_.group, fmt::format("waiting: {}", state->reason));
    cluster_ = state->cluster;
    report_migration();
}

void StoredReplica::handle_prepare(const assent_entry_t* entry) {
    Response response{
        "the write has no time, because the master's assentd is too old or has just "
        "started. Repeat the write, or finish the upgrade of assentd",
        true};
    if (entry->time_us) response = functions_.check(*entry);
    if (response.is_refusal) {
        (void)assent_reject(handle_, entry->prepare_token, response.bytes.c_str());
    } else {
        (void)assent_accept(handle_, entry->prepare_token);
    }
}

void StoredReplica::handle_confirm(const assent_entry_t* entry) {
    if (batch_.empty()) batch_start_ = Clock::now();
    const uint32_t attempted = store_->position().versions.attempted;
    batch_.emplace_back(entry->index, store_->apply(*entry, cluster_));
    if (store_->position().versions.attempted != attempted) report_migration();
    unsynced_bytes_ += entry->length + kOverheadBytesPerWrite;
    if (Clock::now() - batch_start_ >= kMaxBatchDuration) finish_batch();
}

void StoredReplica::finish_batch() {
    if (batch_.empty()) return;
    store_->commit(false);
    std::vector<assent_write_result_t> results;
    results.reserve(batch_.size());
    for (const auto& [index, response] : batch_)
        results.push_back(
            {index, response.bytes.data(), response.bytes.size(), response.is_refusal});
    require_ok(assent_applied_batch(handle_, results.data(), results.size(), durable_index_),
               "report the applied writes");
    batch_.clear();
    sync_due_ =
        std::min(sync_due_,
                 unsynced_bytes_ < kMaxUnsyncedBytes ? batch_start_ + kSyncInterval : batch_start_);
}

void StoredReplica::handle_query(uint64_t query, const void* data, size_t length) {
    finish_batch();
    const auto [bytes, is_refusal] = store_->query(data, length);
    (void)assent_answer(handle_, query, is_refusal ? bytes.c_str() : nullptr, bytes.data(),
                        bytes.size());
}

void StoredReplica::report_migration() {
    const std::string message = store_->describe_failed_migration();
    const assent_fault_t fault{ASSENT_FAULT_SWITCH_FAILED, message.c_str(), 0, 1};
    assent_report_t report{};
    report.size = sizeof report;
    report.faults = &fault;
    report.fault_count = message.empty() ? 0 : 1;
    (void)assent_report_set(handle_, &report);
    if (!message.empty()) log_message(options_.group, message);
}

// ---- Syncs

void StoredReplica::handle_checkpoint_request(uint64_t index) {
    if (index > durable_index_ && store_->position().index > durable_index_)
        sync_due_ = Clock::now();
}

void StoredReplica::sync_if_due() {
    if (is_syncing_ || Clock::now() < sync_due_) return;
    is_syncing_ = true;
    sync_due_ = Clock::time_point::max();
    unsynced_bytes_ = 0;
    const auto has_synced = std::make_shared<bool>();
    jobs_.start([this, has_synced] { *has_synced = functions_.sync(); },
                [this, has_synced, index = store_->position().index](const auto& error) {
                    if (error) std::rethrow_exception(error);
                    is_syncing_ = false;
                    if (!*has_synced) store_->commit(true);
                    report_durable(*has_synced ? index : store_->position().index);
                });
}

void StoredReplica::report_durable(uint64_t index) {
    durable_index_ = index;
    require_ok(assent_applied(handle_, store_->position().index, index, nullptr, 0),
               "report the durable writes");
}

// ---- Comparisons and snapshots

// The replica survives the failure of a task that has not changed the store.
std::string StoredReplica::describe_error(const char* task, const std::exception_ptr& error) const {
    try {
        std::rethrow_exception(error);
    } catch (const std::runtime_error& cause) {
        log_message(options_.group, fmt::format("cannot {}: {}", task, cause.what()));
        return cause.what();
    }
}

void StoredReplica::use_view(const char* task, std::function<void(const Functions::View&)> work,
                             std::function<void(const char* error)> complete) {
    const auto handle_end = [this, task, complete = std::move(complete)](const auto& error) {
        try {
            if (error) std::rethrow_exception(error);
        } catch (const Damage&) {
            throw;
        } catch (const Failure&) {
            return complete(describe_error(task, error).c_str());
        }
        complete(nullptr);
    };
    Functions::View view;
    try {
        view = functions_.freeze();
    } catch (const Failure&) {
        return handle_end(std::current_exception());
    }
    jobs_.start(
        [this, view = std::move(view), work = std::move(work)] {
            check_view_if_verifying(functions_, view);
            work(view);
        },
        handle_end);
}

void StoredReplica::handle_digest(uint64_t index) {
    if (std::exchange(is_comparing_, true)) return;
    finish_batch();
    const auto value = std::make_shared<uint64_t>(store_->position().versions.active);
    use_view(
        "compute the store's checksum",
        [this, value](const auto& view) { *value += functions_.compute_checksum(view); },
        [this, value, index](const char* error) {
            is_comparing_ = false;
            if (!error) (void)assent_digest(handle_, index, *value);
        });
}

void StoredReplica::handle_save(uint64_t token, int fd) {
    finish_batch();
    const Position position = store_->position();
    use_view(
        "save a snapshot",
        [this, fd, position](const auto& view) {
            functions_.save(view, fd);
            append_trailer(fd, position.versions);
        },
        [this, token, position](const char* error) {
            (void)assent_snapshot_saved(handle_, token, position.index, error);
        });
}

void StoredReplica::handle_load(uint64_t token, int fd, uint64_t length, uint64_t index,
                                const assent_cluster_id_t* cluster) {
    finish_batch();
    build_store(token, fd, length, Position{*cluster, index});
}

void StoredReplica::handle_test(uint64_t token, int fd, uint64_t length) {
    build_store(token, fd, length, std::nullopt);
}

// Without a position, the store is only a trial.
void StoredReplica::build_store(uint64_t token, int fd, uint64_t length,
                                std::optional<Position> position) {
    const auto candidate = std::make_shared<StoreDirectory::Path>();
    const auto build = [=, this]() mutable {
        const Versions versions = remove_trailer(fd, length);
        require_supported_version(versions, options_.version, "the snapshot");
        *candidate = directory_.create_candidate();
        try {
            functions_.load(fd, *candidate);
            if (position) {
                position->versions = versions;
                return StoreDirectory::seal_candidate(*candidate, format_position(*position));
            }
        } catch (...) {
            std::filesystem::remove_all(candidate->parent_path());
            throw;
        }
        std::filesystem::remove_all(candidate->parent_path());
    };
    jobs_.start(build, [=, this](const std::exception_ptr& error) {
        if (error) {
            const std::string reason = describe_error("load a snapshot", error);
            (void)assent_snapshot_loaded(handle_, token, reason.c_str());
        } else if (position) {
            loaded_ = {token, *candidate};
        } else {
            (void)assent_snapshot_loaded(handle_, token, nullptr);
        }
    });
}

void StoredReplica::install_loaded_store() {
    const auto [token, candidate] = *std::exchange(loaded_, std::nullopt);
    store_.reset();
    const StoreDirectory::Path previous = directory_.install_candidate(candidate);
    store_.emplace(functions_, directory_, options_.version);
    cluster_ = store_->position().cluster;
    durable_index_ = store_->position().index;
    sync_due_ = Clock::time_point::max();
    require_ok(assent_snapshot_loaded(handle_, token, nullptr), "report the loaded snapshot");
    log_message(options_.group, fmt::format("loaded a snapshot at index {}", durable_index_));
    report_migration();
    jobs_.start([previous] { std::filesystem::remove_all(previous); },
                [this](const std::exception_ptr& error) {
                    if (error) describe_error("delete the previous store", error);
                });
}

}  // namespace assent::storage
