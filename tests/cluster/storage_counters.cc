// storage_counters GROUP DIRECTORY SOCKET: counts its writes, with the C++ interface for a storage.
// A write that starts with "!" fails after its change, and one with a space is malformed.
#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <assent/storage.hpp>
#include <fstream>
#include <map>
#include <sstream>

namespace {

using Counts = std::map<std::string, uint64_t, std::less<>>;

void require(bool is_done) {
    if (!is_done) throw std::system_error(errno, std::generic_category());
}

void write_all(int fd, const std::string& text) {
    require(::write(fd, text.data(), text.size()) == ssize_t(text.size()));
}

std::string format_counts(const Counts& counts) {
    std::ostringstream text;
    for (const auto& [name, count] : counts) text << name << ' ' << count << '\n';
    return text.str();
}

void replace_state(const std::filesystem::path& directory, const std::string& text) {
    const int fd = ::creat((directory / "new").c_str(), 0600);
    require(fd >= 0);
    write_all(fd, text);
    require(::fsync(fd) == 0 && ::close(fd) == 0);
    std::filesystem::rename(directory / "new", directory / "state");
    const int parent = ::open(directory.c_str(), O_RDONLY);
    require(::fsync(parent) == 0 && ::close(parent) == 0);
}

class Counters : public assent::Storage {
    std::string open(const std::filesystem::path& directory) override {
        directory_ = directory;
        counts_.clear();
        std::ifstream file(directory / "state");
        std::string position;
        std::getline(file, position);
        for (std::string name; file >> name;) file >> counts_[name];
        return position;
    }
    void check(const assent::Write& write) override {
        if (write.data.contains(' ')) throw std::invalid_argument("a name has no spaces");
    }
    void savepoint() override { saved_ = counts_; }
    std::string apply(const assent::Write& write) override {
        const uint64_t count = ++counts_[std::string(write.data)];
        if (write.data.starts_with('!')) throw std::out_of_range("it has failed halfway");
        return std::to_string(count);
    }
    void rollback() override { counts_ = saved_; }
    std::string query(std::string_view /*question*/) override { return format_counts(counts_); }
    void commit(std::string_view position, bool /*is_durable*/) override {
        replace_state(directory_, std::string(position) + "\n" + format_counts(counts_));
    }
    assent::View freeze() override {
        return {.save = [counts = counts_](int fd) { write_all(fd, format_counts(counts)); }};
    }
    void load(int fd, const std::filesystem::path& directory) override {
        std::string text = "\n";
        std::array<char, 4096> buffer{};
        ssize_t size = 0;
        while ((size = ::read(fd, buffer.data(), buffer.size())) > 0)
            text.append(buffer.data(), size_t(size));
        require(size == 0);
        replace_state(directory, text);
    }

    std::filesystem::path directory_;
    Counts counts_, saved_;
};

}  // namespace

int main(int argc, char** argv) {
    if (argc != 4) return 64;
    return Counters().run({.group = argv[1], .directory = argv[2], .address = argv[3]});
}
