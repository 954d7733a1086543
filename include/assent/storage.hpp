// Replicates an application that keeps its data in its own files or database. Derive a class from
// Storage, and call run(). assent_storage_run(3) states the contract of each function.
//
// An exception in check(), apply(), migrate() or query() refuses the request, and the client
// receives its message. Local failures instead stop the replica: Fatal, std::bad_alloc, and a
// std::system_error that does not follow from a file's name. Damaged rebuilds the store.
#ifndef ASSENT_STORAGE_HPP
#define ASSENT_STORAGE_HPP

#include <assent/storage.h>

#include <assent/errors.hpp>
#include <chrono>
#include <filesystem>
#include <functional>
#include <string>
#include <string_view>
#include <system_error>

namespace assent {
inline namespace stores {  // keeps these symbols distinct from the library's internal ones

// The store is damaged. The library sets it aside, and rebuilds it from another node.
struct Damaged : Error {
    explicit Damaged(const std::string& message) : Error(ASSENT_CALL_FATAL, 1, message) {}
};

// A write. All fields are equal on every node. `data` is valid only during the call.
struct Write {
    std::string_view data;
    // The master's time, which can jump in either direction.
    std::chrono::sys_time<std::chrono::microseconds> time;
    // A seed for random numbers. It is not suitable for secrets.
    uint64_t seed = 0;
    // Greater than that of every earlier write, even after a restore. It is 0 in check().
    uint64_t fencing_number = 0;

    explicit Write(const assent_entry_t& entry)
        : data(static_cast<const char*>(entry.data), entry.length),
          time(std::chrono::microseconds(entry.time_us)), seed(entry.seed),
          fencing_number(entry.fencing_number) {}
};

// A state that later writes do not change. It is used and destroyed in another thread.
struct View {
    // Writes the state to the descriptor without seeking.
    std::function<void(int fd)> save;
    // If this is empty, the library hashes the output of `save`, which must then be equal for equal
    // states.
    std::function<uint64_t()> checksum{};
};

// See assent_storage_options_t.
struct StorageOptions {
    std::string group;
    std::filesystem::path directory;
    // The socket of the local daemon, or empty for the default.
    std::string address{};
    uint32_t version = 1;
    int stop_fd = 0;

    // Returns the C structure, which refers to this object.
    assent_storage_options_t get() const {
        return {sizeof(assent_storage_options_t),
                group.c_str(),
                directory.c_str(),
                address.empty() ? nullptr : address.c_str(),
                version,
                stop_fd};
    }
};

}  // namespace stores

namespace detail {

inline void append_output(assent_storage_output_t* output, std::string_view bytes) {
    assent_storage_output_append(output, bytes.data(), bytes.size());
}

// Calls `function`, and converts its exception to a status and a message.
inline assent_storage_status_t call_storage(assent_storage_output_t* output, const auto& function) {
    const auto fail = [output](assent_storage_status_t status, const char* message) {
        append_output(output, message);
        return status;
    };
    try {
        function();
        return ASSENT_STORAGE_OK;
    } catch (const Damaged& error) {
        return fail(ASSENT_STORAGE_DAMAGED, error.what());
    } catch (const Fatal& error) {
        return fail(ASSENT_STORAGE_FAILED, error.what());
    } catch (const std::bad_alloc&) {
        return fail(ASSENT_STORAGE_FAILED, "out of memory");
    } catch (const std::system_error& error) {
        const std::error_condition cause = error.code().default_error_condition();
        const bool has_errno = cause.category() == std::generic_category();
        return fail(assent_storage_errno_classify(has_errno ? cause.value() : EIO), error.what());
    } catch (const std::exception& error) {
        return fail(ASSENT_STORAGE_REFUSED, error.what());
    } catch (...) {
        return fail(ASSENT_STORAGE_REFUSED, "the exception is not a std::exception");
    }
}

}  // namespace detail

inline namespace stores {

// The functions run one at a time in the thread of run(), except for sync() and load().
class Storage {
  public:
    virtual ~Storage() = default;

    // Runs the replica until a signal stops it or it fails. Returns the program's exit code.
    int run(const StorageOptions& options);

  protected:
    // Opens or creates the store. Returns its last committed position, or an empty string.
    virtual std::string open(const std::filesystem::path& directory) = 0;
    // Closes the store, and discards the changes since the last commit.
    virtual void close() noexcept {}
    // Throws if the write is malformed. It must not read the state.
    virtual void check(const Write& /*write*/) {}
    // Marks the current state, in place of the previous mark.
    virtual void savepoint() = 0;
    // Applies a write, and returns the client's result.
    virtual std::string apply(const Write& write) = 0;
    // Returns to the last savepoint.
    virtual void rollback() = 0;
    // Initializes a new store for version 1, or converts the state to a later version.
    virtual void migrate(uint32_t /*version*/) {}
    // Returns the answer to a query.
    virtual std::string query(std::string_view question) = 0;
    // Stores the changes atomically with `position`. With `is_durable`, also syncs them.
    virtual void commit(std::string_view position, bool is_durable) = 0;
    // May make all earlier commits durable and return true. It runs while writes continue.
    virtual bool sync() { return false; }
    // Quickly returns a view of the committed state.
    virtual View freeze() = 0;
    // Builds a store in the empty directory from a saved view. It must not touch the open store.
    virtual void load(int fd, const std::filesystem::path& directory) = 0;

    // Returns the version of the store, in apply() and query().
    uint32_t active_version() const { return active_version_; }

  private:
    using Output = assent_storage_output_t;

    static Storage& self(void* context) { return *static_cast<Storage*>(context); }
    static Storage& self(void* context, const assent_entry_t* request) {
        self(context).active_version_ = request->version;
        return self(context);
    }
    // The library takes a refusal of these optional functions to mean that they do not exist.
    static assent_storage_status_t call_optional(Output* output, const auto& function) {
        bool exists = true;
        const auto status = detail::call_storage(output, [&] { exists = function(); });
        if (status == ASSENT_STORAGE_REFUSED) return ASSENT_STORAGE_FAILED;
        return exists ? status : ASSENT_STORAGE_REFUSED;
    }

    uint32_t active_version_ = 1;
};

inline int Storage::run(const StorageOptions& options) {
    using detail::append_output, detail::call_storage;
    using Request = const assent_entry_t*;
    assent_storage_t functions{};
    functions.size = sizeof functions;
    functions.open = [](void* context, const char* directory, Output* output) {
        return call_storage(output, [&] { append_output(output, self(context).open(directory)); });
    };
    functions.close = [](void* context) { self(context).close(); };
    functions.check = [](void* context, Request write, Output* output) {
        return call_storage(output, [&] { self(context).check(Write(*write)); });
    };
    functions.savepoint = [](void* context, Output* output) {
        return call_storage(output, [&] { self(context).savepoint(); });
    };
    functions.apply = [](void* context, Request write, Output* output) {
        return call_storage(output, [&] {
            append_output(output, self(context, write).apply(Write(*write)));
        });
    };
    functions.rollback = [](void* context, Output* output) {
        return call_storage(output, [&] { self(context).rollback(); });
    };
    functions.migrate = [](void* context, Request write, Output* output) {
        return call_storage(output, [&] { self(context).migrate(write->version); });
    };
    functions.query = [](void* context, Request question, Output* output) {
        return call_storage(output, [&] {
            append_output(output, self(context, question).query(Write(*question).data));
        });
    };
    functions.commit = [](void* context, const char* position, int is_durable, Output* output) {
        return call_storage(output, [&] { self(context).commit(position, is_durable != 0); });
    };
    functions.sync = [](void* context, Output* output) {
        return call_optional(output, [&] { return self(context).sync(); });
    };
    functions.freeze = [](void* context, void** view, Output* output) {
        return call_storage(output, [&] { *view = new View(self(context).freeze()); });
    };
    functions.save = [](void*, void* view, int fd, Output* output) {
        return call_storage(output, [&] { static_cast<View*>(view)->save(fd); });
    };
    functions.checksum = [](void*, void* view, uint64_t* value, Output* output) {
        return call_optional(output, [&] {
            const auto& checksum = static_cast<View*>(view)->checksum;
            if (checksum) *value = checksum();
            return bool(checksum);
        });
    };
    functions.release = [](void*, void* view) { delete static_cast<View*>(view); };
    functions.load = [](void* context, int fd, const char* directory, Output* output) {
        return call_storage(output, [&] { self(context).load(fd, directory); });
    };
    const assent_storage_options_t converted = options.get();
    return assent_storage_run(&functions, &converted, this);
}

}  // namespace stores
}  // namespace assent

#endif
