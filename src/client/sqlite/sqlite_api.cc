// Defines assent_sqlite_run(), as a storage on the public functions of libassent.
#include <sysexits.h>

#include <cstdio>
#include <optional>

#include "client/sqlite/frozen_database.h"
#include "client/sqlite/open_database.h"

namespace assent::sqlite {

namespace {

using Output = assent_storage_output;
using Request = const assent_entry_t*;

struct SqliteStorage {
    assent_sqlite_t application;
    void* context;
    std::optional<OpenDatabase> database{};
};

SqliteStorage& get_storage(void* context) { return *static_cast<SqliteStorage*>(context); }
OpenDatabase& get_database(void* context) { return get_storage(context).database.value(); }
std::string locate_database(const char* directory) { return std::string(directory) + "/data.db"; }

// Returns the status that `function` returns, if any, or that of its exception.
assent_storage_status_t catch_failures(Output* output, const auto& function) {
    try {
        if constexpr (std::is_void_v<decltype(function())>) {
            function();
            return ASSENT_STORAGE_OK;
        } else {
            return function();
        }
    } catch (const storage::Damage& damage) {
        output->bytes = damage.what();
        return ASSENT_STORAGE_DAMAGED;
    } catch (const std::exception& error) {
        output->bytes = error.what();
        return ASSENT_STORAGE_FAILED;
    }
}

void add_store_functions(assent_storage_t& functions) {
    functions.open = [](void* context, const char* directory, Output* output) {
        return catch_failures(output, [&] {
            auto& [application, own_context, database] = get_storage(context);
            output->bytes = database.emplace(application, own_context, locate_database(directory))
                                .read_position();
        });
    };
    functions.close = [](void* context) { get_storage(context).database.reset(); };
    functions.savepoint = [](void* context, Output* output) {
        return catch_failures(output, [&] { get_database(context).savepoint(); });
    };
    functions.rollback = [](void* context, Output* output) {
        return catch_failures(output, [&] { get_database(context).rollback(); });
    };
    functions.commit = [](void* context, const char* position, int is_durable, Output* output) {
        return catch_failures(output,
                              [&] { get_database(context).commit(position, is_durable != 0); });
    };
    functions.sync = [](void* context, Output* output) {
        return catch_failures(output, [&] { get_database(context).sync(); });
    };
}

void add_request_functions(assent_storage_t& functions) {
    functions.check = [](void* context, Request write, Output* output) {
        const SqliteStorage& storage = get_storage(context);
        const assent_sqlite_fn_t check = storage.application.check;
        const int code = check ? check(storage.context, nullptr, write, output) : SQLITE_OK;
        return std::min(classify(nullptr, code), ASSENT_STORAGE_REFUSED);
    };
    functions.apply = [](void* context, Request write, Output* output) {
        return catch_failures(output, [&] {
            return get_database(context).change(get_storage(context).application.apply, *write,
                                                *output);
        });
    };
    functions.migrate = [](void* context, Request write, Output* output) {
        return catch_failures(output, [&] {
            return get_database(context).change(get_storage(context).application.migrate, *write,
                                                *output);
        });
    };
    functions.query = [](void* context, Request question, Output* output) {
        return catch_failures(output,
                              [&] { return get_database(context).query(*question, *output); });
    };
}

void add_view_functions(assent_storage_t& functions) {
    functions.freeze = [](void* context, void** view, Output* output) {
        return catch_failures(output,
                              [&] { *view = new FrozenDatabase(get_database(context).path()); });
    };
    functions.save = [](void*, void* view, int fd, Output* output) {
        return catch_failures(output, [&] { static_cast<FrozenDatabase*>(view)->save(fd); });
    };
    functions.checksum = [](void*, void* view, uint64_t* value, Output* output) {
        return catch_failures(output, [&] {
            *value = static_cast<FrozenDatabase*>(view)->compute_checksum();
        });
    };
    functions.release = [](void*, void* view) { delete static_cast<FrozenDatabase*>(view); };
    functions.load = [](void*, int fd, const char* directory, Output* output) {
        return catch_failures(output, [&] { load_database(fd, locate_database(directory)); });
    };
}

}  // namespace

}  // namespace assent::sqlite

int assent_sqlite_run(const assent_sqlite_t* application, const assent_storage_options_t* options,
                      void* context) {
    using namespace assent::sqlite;
    if (!application || application->size < sizeof *application || !application->apply ||
        !application->query) {
        (void)std::fputs("assent: a SQLite application needs its size, apply and query\n", stderr);
        return EX_USAGE;
    }
    assent_storage_t functions{};
    functions.size = sizeof functions;
    add_store_functions(functions);
    add_request_functions(functions);
    add_view_functions(functions);
    SqliteStorage storage{*application, context};
    return assent_storage_run(&functions, options, &storage);
}
