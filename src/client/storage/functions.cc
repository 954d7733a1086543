#include "client/storage/functions.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sysexits.h>

#include <array>
#include <cstring>
#include <future>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "common/base/fd.h"

namespace assent::storage {

namespace {

Response refuse_on_failure(const auto& function) {
    try {
        return function();
    } catch (const Damage&) {
        throw;
    } catch (const Failure& failure) {
        return {failure.what(), true};
    }
}

uint64_t hash_until_end(int fd) {
    XXH3_state_t state{};
    XXH3_64bits_reset(&state);
    std::array<char, 65'536> buffer{};
    for (ssize_t size = 0;
         (size = TEMP_FAILURE_RETRY(::read(fd, buffer.data(), buffer.size()))) > 0;)
        XXH3_64bits_update(&state, buffer.data(), size_t(size));
    return XXH3_64bits_digest(&state);
}

}  // namespace

Functions::Functions(const assent_storage_t& functions, void* context)
    : functions_(functions), context_(context) {
    if (!functions.open || !functions.savepoint || !functions.apply || !functions.rollback ||
        !functions.query || !functions.commit || !functions.freeze || !functions.save ||
        !functions.load) {
        throw Failure(
            "a storage needs the functions open, savepoint, apply, rollback, query, commit, "
            "freeze, save and load",
            EX_USAGE);
    }
}

Response Functions::call(const char* name, auto function, auto... arguments) const {
    if (!function) return {};
    assent_storage_output output;
    const assent_storage_status_t status = function(context_, arguments..., &output);
    if (!output.is_complete) throw Failure(fmt::format("{} has run out of memory", name));
    if (status == ASSENT_STORAGE_OK) return {std::move(output.bytes)};
    if (output.bytes.empty()) output.bytes = "the application has given no reason";
    if (status == ASSENT_STORAGE_REFUSED) return {std::move(output.bytes), true};
    const std::string message = fmt::format("{} has failed: {}", name, output.bytes);
    if (status == ASSENT_STORAGE_DAMAGED) throw Damage(message);
    throw Failure(message);
}

std::string Functions::require(const char* name, auto function, auto... arguments) const {
    Response response = call(name, function, arguments...);
    if (response.is_refusal) throw Failure(fmt::format("{} has failed: {}", name, response.bytes));
    return std::move(response.bytes);
}

std::string Functions::open(const std::string& directory) const {
    return require("open", functions_.open, directory.c_str());
}

void Functions::close() const noexcept {
    if (functions_.close) functions_.close(context_);
}

Response Functions::check(const assent_entry_t& write) const {
    return refuse_on_failure([&] { return call("check", functions_.check, &write); });
}

Response Functions::query(const assent_entry_t& question) const {
    return refuse_on_failure([&] { return call("query", functions_.query, &question); });
}

void Functions::savepoint() const { require("savepoint", functions_.savepoint); }

Response Functions::apply(const assent_entry_t& write) const {
    return call("apply", functions_.apply, &write);
}

Response Functions::migrate(const assent_entry_t& write) const {
    return call("migrate", functions_.migrate, &write);
}

void Functions::rollback() const { require("rollback", functions_.rollback); }

void Functions::commit(const std::string& position, bool is_durable) const {
    require("commit", functions_.commit, position.c_str(), int(is_durable));
}

bool Functions::sync() const {
    return functions_.sync && !call("sync", functions_.sync).is_refusal;
}

Functions::View Functions::freeze() const {
    void* view = nullptr;
    require("freeze", functions_.freeze, &view);
    return {view, [this](void* released) {
                if (functions_.release) functions_.release(context_, released);
            }};
}

void Functions::save(const View& view, int fd) const {
    require("save", functions_.save, view.get(), fd);
}

uint64_t Functions::compute_checksum(const View& view) const {
    uint64_t value = 0;
    if (functions_.checksum &&
        !call("checksum", functions_.checksum, view.get(), &value).is_refusal)
        return value;
    return hash_saved_bytes(view);
}

// A pipe keeps the periodic comparisons from writing to the disk.
uint64_t Functions::hash_saved_bytes(const View& view) const {
    std::array<int, 2> ends{};
    if (::pipe2(ends.data(), O_CLOEXEC) != 0)
        throw Failure(fmt::format("cannot create a pipe: {}", std::strerror(errno)));
    const Fd reader(ends[0]);
    std::future<uint64_t> hash;
    {
        const Fd writer(ends[1]);
        hash = std::async(std::launch::async, hash_until_end, reader.get());
        save(view, writer.get());
    }
    return hash.get();
}

void Functions::load(int fd, const std::string& directory) const {
    require("load", functions_.load, fd, directory.c_str());
}

}  // namespace assent::storage
