#include "common/net/key_file.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <set>

#include "common/base/files.h"
#include "common/base/hex.h"

namespace assent::net {
namespace {

constexpr size_t kMaxFileBytes = 4u << 20;
constexpr size_t kMaxIdentityBytes = 128;
constexpr size_t kMinKeyBytes = 16;
constexpr size_t kMaxKeyBytes = 64;

std::string_view trimmed(std::string_view line) {
    const size_t begin = line.find_first_not_of(" \t\r");
    if (begin == std::string_view::npos) return {};
    return line.substr(begin, line.find_last_not_of(" \t\r") + 1 - begin);
}

}  // namespace

Result<std::vector<TlsKey>> parse_keys(std::string_view text) {
    std::vector<TlsKey> keys;
    std::set<std::string> names;
    for (size_t number = 1; !text.empty(); ++number) {
        const size_t end = std::min(text.find('\n'), text.size());
        const std::string_view line = trimmed(text.substr(0, end));
        text.remove_prefix(std::min(end + 1, text.size()));
        if (line.empty() || line.front() == '#') continue;
        const size_t colon = line.rfind(':');
        if (colon == std::string_view::npos || colon == 0 || colon > kMaxIdentityBytes)
            return Error{fmt::format("line {} is not in the format IDENTITY:KEY", number)};
        std::optional<std::string> secret = decode_hex(line.substr(colon + 1));
        if (!secret || secret->size() < kMinKeyBytes || secret->size() > kMaxKeyBytes)
            return Error{fmt::format(
                "line {} has an invalid key: expected 32 to 128 hexadecimal digits after the colon",
                number)};
        TlsKey key{std::string(line.substr(0, colon)), std::move(*secret)};
        if (!names.insert(key.identity).second)
            return Error{
                fmt::format("line {} repeats the identity {}: each key needs its own identity",
                            number, key.identity)};
        keys.push_back(std::move(key));
    }
    return keys;
}

Result<std::vector<TlsKey>> read_keys(const std::string& path) {
    const auto text = read_file(path, kMaxFileBytes);
    if (!text && ::access(path.c_str(), R_OK) != 0 && errno == EACCES)
        return Error{text.error() +
                     "; the file must be owned by the user that reads it (for assentd, run 'chown "
                     "assent' on the file)"};
    if (!text) return Error{text.error()};
    if (!*text) return Error{fmt::format("cannot read {}: {}", path, std::strerror(ENOENT))};
    if (struct stat status{}; ::stat(path.c_str(), &status) != 0 || (status.st_mode & S_IROTH))
        return Error{fmt::format("the key file {0} is world-readable; run 'chmod o= {0}'", path)};
    Result<std::vector<TlsKey>> keys = parse_keys(**text);
    if (!keys) return Error{fmt::format("{}: {}", path, keys.error())};
    if (keys->empty()) return Error{fmt::format("{} contains no keys", path)};
    return keys;
}

void KeyTable::replace(const std::vector<TlsKey>& keys) {
    std::map<std::string, KeyEntry, std::less<>> entries;
    for (const TlsKey& key : keys) {
        const auto previous = keys_.find(key.identity);
        const bool same_key = previous != keys_.end() && previous->second.secret == key.secret;
        entries[key.identity] = {key.secret,
                                 same_key ? previous->second.generation : ++last_generation_};
    }
    keys_ = std::move(entries);
}

bool KeyTable::would_revoke(const std::vector<TlsKey>& keys) const {
    return std::ranges::any_of(keys_, [&keys](const auto& item) {
        return !std::ranges::contains(keys, TlsKey{item.first, item.second.secret});
    });
}

const std::string* KeyTable::secret_of(std::string_view identity) const {
    const auto found = keys_.find(identity);
    return found == keys_.end() ? nullptr : &found->second.secret;
}

std::map<std::string, KeyUse> KeyTable::uses() const {
    std::map<std::string, KeyUse> result;
    for (const auto& [identity, entry] : keys_) {
        const auto use = uses_.find(identity);
        result[identity] = use == uses_.end() ? KeyUse() : use->second;
    }
    return result;
}

uint64_t KeyTable::generation_of(std::string_view identity) const {
    const auto found = keys_.find(identity);
    return found == keys_.end() ? 0 : found->second.generation;
}

}  // namespace assent::net
