#include "programs/assentctl/backup/archive.h"

#include <fmt/ranges.h>

#include <cerrno>
#include <charconv>
#include <cstring>
#include <fstream>
#include <nlohmann/json.hpp>

#include "base/crc32c.h"
#include "programs/assentctl/output/output.h"
#include "programs/assentctl/spawn.h"

namespace assent::ctl::backup {

namespace {

constexpr int kArchiveFormat = 1;
constexpr char kManifestName[] = "manifest.json";
constexpr uint64_t kTarBlockBytes = 512;

[[noreturn]] void reject_archive(const std::string& reason) {
    throw Failure(reason, int(ExitCode::bad_data));
}

// The environment is overridden, because it could change what tar does and prints.
std::vector<std::string> make_tar_command(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), {"env", "LC_ALL=C", "TAR_OPTIONS=", "tar", "--file=-"});
    return arguments;
}

// Returns what tar prints about one member of the archive at `path`.
std::string query_member(const std::string& path, std::vector<std::string> arguments,
                         const std::string& member) {
    arguments.insert(arguments.end(), {"--occurrence", "--no-unquote", "--", member});
    const Fd archive(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    int ends[2];
    if (!archive || ::pipe2(ends, O_CLOEXEC) != 0) reject_archive(std::strerror(errno));
    Fd output(ends[0]);
    const pid_t pid =
        spawn(make_tar_command(arguments), Fd(ends[1]).get(), STDERR_FILENO, archive.get());
    std::string text;
    char buffer[16384];
    for (ssize_t size = 0; text.size() <= kMaxHostFilesBytes &&
                           (size = ::read(output.get(), buffer, sizeof buffer)) > 0;)
        text.append(buffer, size_t(size));
    output = Fd();
    if (wait_for_exit(pid) != 0 || text.size() > kMaxHostFilesBytes)
        reject_archive(fmt::format("tar cannot read its member {}", member));
    return text;
}

// Returns the offset of a member's data, so that a large snapshot need not be extracted.
uint64_t find_member(const std::string& path, const std::string& member) {
    constexpr std::string_view kPrefix = "block ";
    const std::string line = query_member(path, {"--list", "--block-number"}, member);
    uint64_t block = 0;
    if (line.starts_with(kPrefix))
        std::from_chars(line.data() + kPrefix.size(), line.data() + line.size(), block);
    if (!block) reject_archive(fmt::format("tar does not report the position of {}", member));
    return (block + 1) * kTarBlockBytes;
}

bool starts_with_manifest(const std::string& path) {
    char name[sizeof kManifestName] = {};
    std::ifstream(path, std::ios::binary).read(name, sizeof name);
    return std::memcmp(name, kManifestName, sizeof name) == 0;
}

SavedGroup open_snapshot(const std::string& path, uint64_t start) {
    SavedGroup group;
    Result<SnapshotHeader> header = group.reader.open(path, start);
    if (!header) reject_archive(header.error());
    group.header = std::move(*header);
    return group;
}

std::string format_manifest(const Manifest& manifest) {
    Json files = Json::array();
    for (const HostFile& file : manifest.files) {
        files.push_back({{"path", file.path},
                         {"mode", file.mode},
                         {"owner", file.owner},
                         {"group", file.group},
                         {"checksum", crc32c(file.contents)}});
    }
    Json json{{"format", kArchiveFormat},
              {"time", manifest.time},
              {"host", manifest.host},
              {"stale", manifest.is_stale},
              {"arbiter_key", manifest.arbiter_key},
              {"groups", manifest.applications},
              {"files", files}};
    const uint32_t checksum = crc32c(dump_json(json));
    json["checksum"] = checksum;
    return dump_json(json) + "\n";
}

void stage_file(const std::filesystem::path& path, const std::string& contents) {
    std::error_code ignored_error;
    std::filesystem::create_directories(path.parent_path(), ignored_error);
    if (!(std::ofstream(path, std::ios::binary) << contents << std::flush))
        throw Failure(fmt::format("cannot write {}: {}", path.string(), std::strerror(errno)));
}

}  // namespace

const SavedGroup& Archive::require_group(const std::string& name) const {
    if (groups.contains(name)) return groups.at(name);
    std::vector<std::string> names;
    for (const auto& [other, group] : groups) names.push_back(other);
    reject_archive(fmt::format("{} is a snapshot of group {}, not of group {}", path,
                               fmt::join(names, " and group "), name));
}

std::string Archive::describe() const {
    if (manifest.time.empty()) return "the snapshot " + escape_text(path);
    return escape_text(fmt::format("the {}backup of {} UTC from {}",
                                   manifest.is_stale ? "possibly outdated " : "", manifest.time,
                                   manifest.host));
}

std::string make_snapshot_path(const std::string& group) { return "groups/" + group + ".snapshot"; }

void write_archive(const Manifest& manifest, const std::filesystem::path& staging,
                   const std::string& path) {
    stage_file(staging / kManifestName, format_manifest(manifest));
    for (const HostFile& file : manifest.files)
        stage_file(staging / ("files" + file.path), file.contents);
    std::vector<std::string> arguments{"--create",     "--format=gnu",
                                       "--mode=go=",   "--remove-files",
                                       "--no-unquote", "--directory=" + staging.string(),
                                       kManifestName};
    if (!manifest.files.empty()) arguments.emplace_back("files");
    arguments.emplace_back("groups");
    const Fd file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!file ||
        wait_for_exit(spawn(make_tar_command(arguments), file.get(), STDERR_FILENO)) != 0 ||
        ::fsync(file.get()) != 0)
        throw Failure(fmt::format("cannot write {}. Check the disk and its free space", path));
    // The verification must read the disk and not the page cache.
    ::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
    open_archive(path);
}

Manifest parse_manifest(const std::string& text,
                        const std::function<std::string(const std::string&)>& read_member) try {
    constexpr size_t kMaxItems = 4096;
    Json json = parse_reply_json(text);
    if (json.at("format") != kArchiveFormat)
        reject_archive("its format requires another version of assent");
    const uint32_t checksum = json.at("checksum");
    json.erase("checksum");
    Manifest manifest{
        json.at("time"), json.at("host"), json.at("stale"), json.at("arbiter_key"), {}, {}};
    json.at("groups").get_to(manifest.applications);
    if (manifest.applications.empty() ||
        manifest.applications.size() + json.at("files").size() > kMaxItems)
        reject_archive("its manifest lists no group or too many items");
    size_t total_bytes = 0;
    for (const Json& item : json.at("files")) {
        HostFile file{item.at("path"), item.at("mode"), item.at("owner"), item.at("group"), ""};
        if (!file.path.starts_with('/') || file.mode > 0777 ||
            std::filesystem::path(file.path).lexically_normal().string() != file.path)
            reject_archive("its manifest has an invalid path or mode");
        file.contents = read_member("files" + file.path);
        total_bytes += file.contents.size();
        if (item.at("checksum") != crc32c(file.contents) || total_bytes > kMaxHostFilesBytes)
            reject_archive(fmt::format("its copy of {} is corrupt", file.path));
        manifest.files.push_back(std::move(file));
    }
    if (checksum != crc32c(dump_json(json))) reject_archive("its manifest is corrupt");
    return manifest;
} catch (const Json::exception&) {
    reject_archive("its manifest is corrupt");
}

Archive open_archive(const std::string& path) {
    Archive archive{path, {}, {}};
    if (!starts_with_manifest(path)) {
        for (const char* suffix : {".gz", ".tgz", ".xz", ".bz2", ".zst"}) {
            if (path.ends_with(suffix))
                reject_archive(path + " is named like a compressed file. Decompress it first");
        }
        SavedGroup group = open_snapshot(path, 0);
        const std::string name = group.header.group;
        archive.groups.emplace(name, std::move(group));
        return archive;
    }
    const auto read_member = [&path](const std::string& member) {
        return query_member(path, {"--extract", "--to-stdout"}, member);
    };
    try {
        archive.manifest = parse_manifest(read_member(kManifestName), read_member);
        for (const auto& [name, application] : archive.manifest.applications) {
            SavedGroup& group = archive.groups[name] =
                open_snapshot(path, find_member(path, make_snapshot_path(name)));
            if (group.header.group != name) reject_archive("a snapshot belongs to another group");
            group.application = application;
        }
    } catch (const Failure& failure) {
        reject_archive(
            fmt::format("the backup {} is unusable: {}. Use another backup", path, failure.what()));
    }
    return archive;
}

}  // namespace assent::ctl::backup
