// Defines the functions of <assent/storage.h>.
#include <fmt/format.h>
#include <sysexits.h>

#include <csignal>

#include "client/storage/stored_replica.h"

namespace assent::storage {

namespace {

constexpr uint32_t kMaxVersion = 1000;

// Makes a descriptor readable on SIGTERM and SIGINT. Only one object may exist at a time.
class StopSignals {
  public:
    StopSignals() {
        if (EventFd* none = nullptr; !receiver.compare_exchange_strong(none, &event_)) {
            throw Failure("another replica handles the signals of this process. Set 'stop_fd'",
                          EX_USAGE);
        }
        struct sigaction action {};
        action.sa_flags = SA_RESTART;
        action.sa_handler = [](int) {
            const int saved_errno = errno;
            if (EventFd* event = receiver) event->signal();
            errno = saved_errno;
        };
        ::sigaction(SIGTERM, &action, &previous_term_);
        ::sigaction(SIGINT, &action, &previous_interrupt_);
    }
    ~StopSignals() {
        ::sigaction(SIGTERM, &previous_term_, nullptr);
        ::sigaction(SIGINT, &previous_interrupt_, nullptr);
        receiver = nullptr;
    }
    int fd() const { return event_.fd(); }

  private:
    static inline std::atomic<EventFd*> receiver;
    EventFd event_;
    struct sigaction previous_term_ {
    }, previous_interrupt_{};
};

void run_and_rebuild(const Functions& functions, const assent_storage_options_t& options) {
    // Repeated damage points to the disk or to the program, so further rebuilds would not help.
    constexpr std::chrono::minutes kMinRebuildInterval{1};
    std::optional<StopSignals> signals;
    const int stop_fd = options.stop_fd > 0 ? options.stop_fd : signals.emplace().fd();
    const StoreDirectory directory(options.directory);
    for (auto next_rebuild = std::chrono::steady_clock::time_point::min();;) {
        try {
            return StoredReplica(functions, directory, options).run(stop_fd);
        } catch (const Damage& damage) {
            const auto now = std::chrono::steady_clock::now();
            if (now < std::exchange(next_rebuild, now + kMinRebuildInterval)) throw;
            log_message(options.group,
                        fmt::format("the store is damaged, and will be rebuilt: {}. Its files are "
                                    "now in {}",
                                    damage.what(), directory.set_store_aside().string()));
        }
    }
}

}  // namespace

}  // namespace assent::storage

int assent_storage_run(const assent_storage_t* storage, const assent_storage_options_t* options,
                       void* context) {
    using namespace assent::storage;
    const bool has_options = options && options->size >= sizeof *options && options->group;
    const char* group = has_options ? options->group : "unknown";
    try {
        if (!storage || storage->size < sizeof *storage || !has_options || !options->directory ||
            !*options->directory || options->version > kMaxVersion) {
            throw assent::Failure(
                fmt::format("cannot run the storage. Set the size of both structures, a group, a "
                            "directory, and a version of at most {}",
                            kMaxVersion),
                EX_USAGE);
        }
        assent_storage_options_t completed = *options;
        completed.version = std::max(options->version, 1U);
        run_and_rebuild(Functions(*storage, context), completed);
        return 0;
    } catch (const assent::Failure& failure) {
        log_message(group, failure.what());
        return failure.exit_code();
    } catch (const std::exception& error) {
        log_message(group, error.what());
        return 1;
    }
}

void assent_storage_output_append(assent_storage_output_t* output, const void* data,
                                  size_t length) {
    try {
        if (length) output->bytes.append(static_cast<const char*>(data), length);
    } catch (const std::exception&) {
        output->is_complete = false;
    }
}

assent_storage_status_t assent_storage_errno_classify(int error) {
    switch (error) {
        case ENOENT:
        case EEXIST:
        case ENOTDIR:
        case EISDIR:
        case ENOTEMPTY:
        case ENAMETOOLONG: return ASSENT_STORAGE_REFUSED;
        default: return ASSENT_STORAGE_FAILED;
    }
}
