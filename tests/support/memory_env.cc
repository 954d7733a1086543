#include "memory_env.h"

#include <algorithm>

namespace assent::ledger {
namespace {

constexpr uint64_t kSector = 512;

std::string parent_directory(const std::string& path) { return path.substr(0, path.rfind('/')); }

// The contents of a file and the offsets of its unreadable sectors.
struct Bytes {
    std::string at;
    std::set<uint64_t> lost;

    void put(uint64_t offset, std::string_view bytes) {
        if (at.size() < offset) at.resize(offset, '\0');
        at.replace(offset, bytes.size(), bytes);
        if (lost.empty()) return;
        const uint64_t end = offset + bytes.size();
        std::erase_if(lost,
                      [&](uint64_t sector) { return sector >= offset && sector + kSector <= end; });
    }
};

}  // namespace

struct FaultEnv::Inode {
    // The contents as processes see them.
    Bytes cached;
    // The contents that are on disk.
    Bytes durable;
    // The offsets and data of the unsynced writes, oldest first.
    std::vector<std::pair<uint64_t, std::string>> unsynced;
};

class FaultEnv::MemoryFile : public File {
  public:
    MemoryFile(FaultEnv& env, std::shared_ptr<Inode> inode, std::string path, bool writable)
        : env_(env), inode_(std::move(inode)), path_(std::move(path)), generation_(env.generation_),
          writable_(writable) {}

    Result<size_t> read_at(uint64_t offset, char* to, size_t size) override {
        const std::lock_guard guard(env_.mutex_);
        if (is_stale()) return unusable_error();
        const Bytes& from = inode_->cached;
        if (offset >= from.at.size()) return size_t(0);
        const auto lost = from.lost.lower_bound(offset / kSector * kSector);
        if (lost != from.lost.end() && *lost < offset + size) {
            return Error{"cannot read at offset " + std::to_string(*lost) + " of " + path_ +
                         ": Input/output error"};
        }
        return from.at.copy(to, size, offset);
    }

    Result<void> write_at(uint64_t offset, std::string_view bytes) override {
        const std::lock_guard guard(env_.mutex_);
        if (is_stale() || !writable_) return unusable_error();
        if (env_.should_fail(Op::write, path_)) {
            const std::string part(bytes.substr(0, env_.next_random() % (bytes.size() + 1)));
            write(offset, part);
            return Error{"cannot write " + path_ + ": made to fail", env_.fails_with_shortages_};
        }
        const uint64_t size = inode_->cached.at.size();
        const uint64_t growth = offset + bytes.size() > size ? offset + bytes.size() - size : 0;
        const uint64_t space = env_.allocate_space(growth);
        write(offset,
              std::string(bytes.substr(0, bytes.size() -
                                              std::min<uint64_t>(growth - space, bytes.size()))));
        if (space < growth)
            return Error{"cannot write " + path_ + ": No space left on device", true};
        return {};
    }

    Result<void> sync() override {
        const std::lock_guard guard(env_.mutex_);
        if (is_stale()) return unusable_error();
        const bool failed = env_.should_fail(Op::sync, path_);
        for (const auto& [offset, bytes] : inode_->unsynced) {
            env_.apply_write(*inode_, offset, bytes, failed ? Loss::some : Loss::nothing);
        }
        inode_->unsynced.clear();
        if (failed) return Error{"cannot sync " + path_ + ": made to fail"};
        return {};
    }

    Result<uint64_t> size() override {
        const std::lock_guard guard(env_.mutex_);
        if (is_stale()) return unusable_error();
        return uint64_t(inode_->cached.at.size());
    }

    Result<void> drop_cache() override {
        const std::lock_guard guard(env_.mutex_);
        if (is_stale()) return unusable_error();
        inode_->cached = inode_->durable;
        for (const auto& [offset, bytes] : inode_->unsynced) inode_->cached.put(offset, bytes);
        return {};
    }

  private:
    bool is_stale() const { return generation_ != env_.generation_; }
    Error unusable_error() const {
        return Error{"cannot use " + path_ +
                     ": the file is read-only or was opened before the crash"};
    }
    void write(uint64_t offset, std::string bytes) {
        if (bytes.empty()) return;
        inode_->cached.put(offset, bytes);
        inode_->unsynced.emplace_back(offset, std::move(bytes));
    }

    FaultEnv& env_;
    std::shared_ptr<Inode> inode_;
    std::string path_;
    uint64_t generation_;
    bool writable_;
};

class FaultEnv::MemoryLock : public Lock {
  public:
    MemoryLock(FaultEnv& env, std::string dir)
        : env_(env), dir_(std::move(dir)), generation_(env.generation_) {}
    ~MemoryLock() override {
        const std::lock_guard guard(env_.mutex_);
        if (generation_ == env_.generation_) env_.locks_.erase(dir_);
    }

  private:
    FaultEnv& env_;
    std::string dir_;
    uint64_t generation_;
};

FaultEnv::FaultEnv(uint64_t seed) : seed_(seed) {}
FaultEnv::~FaultEnv() = default;

// Implements the SplitMix64 generator.
uint64_t FaultEnv::next_random() {
    uint64_t z = (seed_ += 0x9e3779b97f4a7c15ull);
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
    return z ^ (z >> 31);
}

bool FaultEnv::should_fail(Op op, const std::string& path) {
    ++counts_[size_t(op)];
    if (hook_) hook_(op, path);
    uint64_t& failing = failing_[size_t(op)];
    if (failing == 0 || --failing > 0) return false;
    ++failed_;
    return true;
}

uint64_t FaultEnv::allocate_space(uint64_t bytes) {
    const uint64_t allocated = std::min(bytes, free_bytes_);
    if (allocated < bytes) ++failed_;
    if (free_bytes_ != UINT64_MAX) free_bytes_ -= allocated;
    return allocated;
}

// Copies a write to the durable contents. Depending on `loss`, only some of its sectors are copied.
void FaultEnv::apply_write(Inode& inode, uint64_t offset, const std::string& bytes, Loss loss) {
    if (loss == Loss::everything) return;
    if (loss == Loss::nothing) return inode.durable.put(offset, bytes);
    // Choose whether no sector, all sectors, a prefix or a random subset survives.
    const uint64_t mode = loss == Loss::holes ? 3 : next_random() % 4;
    if (mode == 0) return;
    if (mode == 1) return inode.durable.put(offset, bytes);
    const uint64_t prefix = next_random() % (bytes.size() + 1);
    for (uint64_t at = 0; at < bytes.size();) {
        const uint64_t size =
            std::min<uint64_t>(kSector - (offset + at) % kSector, bytes.size() - at);
        const bool survives = mode == 2 ? at + size <= prefix : next_random() % 2 == 0;
        if (survives) inode.durable.put(offset + at, std::string_view(bytes).substr(at, size));
        at += size;
    }
}

void FaultEnv::destroy_block(Inode& inode, uint64_t offset, bool visible) {
    offset = offset / kPageBytes * kPageBytes;
    if (offset >= inode.durable.at.size()) return;
    const uint64_t mode = next_random() % 3;
    std::string bytes(std::min<uint64_t>(kPageBytes, inode.durable.at.size() - offset), '\0');
    if (mode != 0) std::ranges::generate(bytes, [this] { return char(next_random()); });
    for (Bytes* copy : {&inode.durable, &inode.cached}) {
        if (copy == &inode.cached && !visible) continue;
        copy->put(offset, bytes);
        for (uint64_t at = 0; mode == 2 && at < bytes.size(); at += kSector)
            copy->lost.insert(offset + at);
    }
}

void FaultEnv::destroy_block(const std::string& path, uint64_t offset, bool visible) {
    const std::lock_guard guard(mutex_);
    destroy_block(*durable_.at(path), offset, visible);
}

void FaultEnv::apply_change(std::map<std::string, std::shared_ptr<Inode>>& names,
                            const NameChange& change) {
    if (!change.from.empty()) names.erase(change.from);
    if (!change.to.empty()) names[change.to] = change.inode;
}

Result<std::unique_ptr<File>> FaultEnv::open(const std::string& path, Access access) {
    const std::lock_guard guard(mutex_);
    if (should_fail(Op::open, path)) return Error{"cannot open " + path + ": made to fail"};
    auto it = names_.find(path);
    const bool should_create = access == Access::create || access == Access::create_secret;
    if (it == names_.end()) {
        if (!should_create) return Error{"cannot open " + path + ": No such file or directory"};
        if (allocate_space(1) == 0)
            return Error{"cannot open " + path + ": No space left on device"};
        const NameChange made{"", path, std::make_shared<Inode>()};
        apply_change(names_, made);
        changes_.push_back(made);
        it = names_.find(path);
    } else if (should_create) {
        // Model truncation as a new file, so that a crash can bring the old contents back.
        it->second = std::make_shared<Inode>();
        changes_.push_back({path, path, it->second});
    }
    return std::unique_ptr<File>(
        std::make_unique<MemoryFile>(*this, it->second, path, access != Access::read));
}

Result<std::vector<std::string>> FaultEnv::list(const std::string& dir) {
    const std::lock_guard guard(mutex_);
    std::vector<std::string> names;
    for (const auto& [path, inode] : names_) {
        if (parent_directory(path) == dir) names.push_back(path.substr(dir.size() + 1));
    }
    return names;
}

Result<void> FaultEnv::rename(const std::string& from, const std::string& to) {
    const std::lock_guard guard(mutex_);
    if (should_fail(Op::rename, from))
        return Error{"cannot rename " + from + ": made to fail", fails_with_shortages_};
    const auto it = names_.find(from);
    if (it == names_.end()) return Error{"cannot rename " + from + ": No such file or directory"};
    const NameChange change{from, to, it->second};
    apply_change(names_, change);
    changes_.push_back(change);
    return {};
}

Result<void> FaultEnv::unlink(const std::string& path) {
    const std::lock_guard guard(mutex_);
    if (should_fail(Op::unlink, path)) return Error{"cannot remove " + path + ": made to fail"};
    if (names_.erase(path) == 0)
        return Error{"cannot remove " + path + ": No such file or directory"};
    changes_.push_back({path, "", nullptr});
    return {};
}

Result<void> FaultEnv::sync_dir(const std::string& dir) {
    const std::lock_guard guard(mutex_);
    if (should_fail(Op::sync_dir, dir))
        return Error{"cannot sync the directory " + dir + ": made to fail"};
    std::erase_if(changes_, [&](const NameChange& change) {
        if (parent_directory(change.to.empty() ? change.from : change.to) != dir) return false;
        apply_change(durable_, change);
        return true;
    });
    return {};
}

FileSystemSpace FaultEnv::space(const std::string&) {
    const std::lock_guard guard(mutex_);
    return {free_bytes_, free_bytes_};
}

Result<std::unique_ptr<Env::Lock>> FaultEnv::lock(const std::string& dir) {
    const std::lock_guard guard(mutex_);
    if (!locks_.insert(dir).second)
        return Error{"the directory " + dir + " is in use by another process"};
    return std::unique_ptr<Lock>(std::make_unique<MemoryLock>(*this, dir));
}

void FaultEnv::crash(Loss loss) {
    const std::lock_guard guard(mutex_);
    ++generation_;
    locks_.clear();
    if (loss == Loss::nothing) return;
    for (const NameChange& change : changes_) {
        if (loss != Loss::everything && next_random() % 2 == 0) apply_change(durable_, change);
    }
    changes_.clear();
    // Process each inode only once, because it can have several names after an interrupted rename.
    std::set<Inode*> visible;
    for (const auto& [path, inode] : durable_) {
        if (!visible.insert(inode.get()).second) continue;
        for (const auto& [offset, bytes] : inode->unsynced)
            apply_write(*inode, offset, bytes, loss);
        for (const auto& [offset, bytes] : inode->unsynced) {
            for (uint64_t at = offset / kPageBytes * kPageBytes;
                 loss == Loss::blocks && at < offset + bytes.size(); at += kPageBytes) {
                if (next_random() % 2 == 0) destroy_block(*inode, at, false);
            }
        }
        inode->unsynced.clear();
        inode->cached = inode->durable;
    }
    names_ = durable_;
}

void FaultEnv::fail(Op op, uint64_t nth) {
    const std::lock_guard guard(mutex_);
    failing_[size_t(op)] = nth;
}

void FaultEnv::cancel_failures() {
    const std::lock_guard guard(mutex_);
    failing_ = {};
}

void FaultEnv::set_free_bytes(uint64_t bytes) {
    const std::lock_guard guard(mutex_);
    free_bytes_ = bytes;
}

void FaultEnv::on_operation(std::function<void(Op, const std::string&)> hook) {
    const std::lock_guard guard(mutex_);
    hook_ = std::move(hook);
}

std::string FaultEnv::contents(const std::string& path) const {
    const std::lock_guard guard(mutex_);
    const auto it = names_.find(path);
    return it == names_.end() ? std::string() : it->second->cached.at;
}

void FaultEnv::set_contents(const std::string& path, const std::string& bytes) {
    const std::lock_guard guard(mutex_);
    auto inode = std::make_shared<Inode>();
    inode->cached.at = inode->durable.at = bytes;
    names_[path] = durable_[path] = inode;
}

void FaultEnv::flip_bit(const std::string& path, uint64_t offset, unsigned bit) {
    std::string bytes = contents(path);
    bytes.at(offset) = char(bytes.at(offset) ^ (1 << bit));
    set_contents(path, bytes);
}

bool FaultEnv::exists(const std::string& path) const {
    const std::lock_guard guard(mutex_);
    return names_.contains(path);
}

uint64_t FaultEnv::operations(Op op) const {
    const std::lock_guard guard(mutex_);
    return counts_[size_t(op)];
}

uint64_t FaultEnv::failed() const {
    const std::lock_guard guard(mutex_);
    return failed_;
}

void FaultEnv::damage(const std::string& path, uint64_t offset, std::string_view bytes,
                      bool visible) {
    const std::lock_guard guard(mutex_);
    Inode& inode = *durable_.at(path);
    inode.durable.put(offset, bytes);
    if (visible) inode.cached.put(offset, bytes);
}

void FaultEnv::lose_sector(const std::string& path, uint64_t offset, bool visible) {
    const std::lock_guard guard(mutex_);
    Inode& inode = *durable_.at(path);
    inode.durable.lost.insert(offset / kSector * kSector);
    if (visible) inode.cached.lost.insert(offset / kSector * kSector);
}

std::map<std::string, std::string> FaultEnv::durable() const {
    const std::lock_guard guard(mutex_);
    std::map<std::string, std::string> files;
    for (const auto& [path, inode] : durable_) files.emplace(path, inode->durable.at);
    return files;
}

void FaultEnv::wipe() {
    const std::lock_guard guard(mutex_);
    ++generation_;
    locks_.clear();
    names_.clear();
    durable_.clear();
    changes_.clear();
}

}  // namespace assent::ledger
