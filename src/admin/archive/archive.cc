#include "admin/archive/archive.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cstring>
#include <nlohmann/json.hpp>
#include <ranges>

#include "common/base/crc32c.h"
#include "common/base/exit_code.h"
#include "common/base/unknown_format.h"
#include "common/codec/backlog_records.h"
#include "common/codec/member_table.h"
#include "common/tar/tar_file.h"

namespace assent::admin {

namespace {

using ManifestJson = nlohmann::ordered_json;

constexpr int kArchiveFormat = 1;
constexpr char kManifestName[] = "manifest.json";

[[noreturn]] void reject_archive(const std::string& reason) {
    throw Failure(reason, int(ExitCode::bad_data));
}

std::string dump_manifest(const ManifestJson& json) {
    return json.dump(-1, ' ', false, ManifestJson::error_handler_t::replace);
}

// Returns fewer than `size` bytes if the file is too short or unreadable.
std::string read_range(const Fd& file, uint64_t offset, size_t size) {
    std::string bytes(size, '\0');
    bytes.resize(size_t(std::max<ssize_t>(::pread(file.get(), bytes.data(), size, offset), 0)));
    return bytes;
}

SavedGroup open_snapshot(const std::string& path, uint64_t start) {
    SavedGroup group;
    Result<SnapshotHeader> header = group.reader.open(path, start);
    if (!header) reject_archive(header.error());
    group.header = std::move(*header);
    return group;
}

SavedBacklog open_backlog(const std::string& path, uint64_t start, const SnapshotHeader& snapshot) {
    SavedGroup file = open_snapshot(path, start);
    pb::RestoredBacklog summary;
    const Result<std::string> head = file.reader.read(0, wire::kMaxBacklogPieceBytes);
    const size_t offset = head ? wire::decode_backlog_record(*head, summary).value_or(0) : 0;
    if (!offset || file.header.group != snapshot.group || summary.index() != snapshot.index ||
        !wire::is_valid_backlog(summary, snapshot.index))
        reject_archive("a backlog does not match its snapshot");
    summary.set_bytes(file.header.bytes - offset);
    return {std::move(file.reader), std::move(summary), offset};
}

std::string format_manifest(const Manifest& manifest) {
    ManifestJson files = ManifestJson::array();
    for (const HostFile& file : manifest.files) {
        files.push_back({{"path", file.path},
                         {"mode", file.mode},
                         {"owner", file.owner},
                         {"group", file.group},
                         {"checksum", crc32c(file.contents)}});
    }
    ManifestJson json{{"format", kArchiveFormat},
                      {"time", manifest.time},
                      {"host", manifest.host},
                      {"stale", manifest.is_stale},
                      {"arbiter_key", manifest.arbiter_key},
                      {"groups", manifest.applications},
                      {"backlogs", manifest.backlogs},
                      {"files", files}};
    const uint32_t checksum = crc32c(dump_manifest(json));
    json["checksum"] = checksum;
    return dump_manifest(json) + "\n";
}

}  // namespace

const SavedGroup& Archive::require_group(const std::string& name) const {
    if (groups.contains(name)) return groups.at(name);
    reject_archive(fmt::format("{} is a snapshot of group {}, not of group {}", path,
                               fmt::join(std::views::keys(groups), " and group "), name));
}

std::string Archive::describe() const {
    if (manifest.time.empty()) return "the snapshot " + path;
    return fmt::format("the {}backup of {} UTC from {}",
                       manifest.is_stale ? "possibly outdated " : "", manifest.time, manifest.host);
}

std::string make_snapshot_path(const std::string& group) { return "groups/" + group + ".snapshot"; }
std::string make_backlog_path(const std::string& group) { return "groups/" + group + ".backlog"; }

void write_archive(const Manifest& manifest, const std::filesystem::path& staging,
                   const std::string& path) {
    const Fd file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!file) throw Failure(fmt::format("cannot create {}: {}", path, std::strerror(errno)));
    TarWriter tar(file.get(), path, /*uses_gzip=*/false);
    tar.add(kManifestName, format_manifest(manifest));
    for (const HostFile& item : manifest.files) tar.add("files" + item.path, item.contents);
    const auto move_file = [&](const std::string& name) {
        tar.add_file(name, staging / name);
        std::filesystem::remove(staging / name);
    };
    for (const std::string& group : manifest.backlogs) move_file(make_backlog_path(group));
    for (const auto& [group, kind] : manifest.applications) move_file(make_snapshot_path(group));
    tar.finish();
    if (::fsync(file.get()) != 0)
        throw Failure(fmt::format("cannot write {}: {}", path, std::strerror(errno)));
    // The verification must read the disk and not the page cache.
    ::posix_fadvise(file.get(), 0, 0, POSIX_FADV_DONTNEED);
    open_archive(path);
}

Manifest parse_manifest(const std::string& text,
                        const std::function<std::string(const std::string&)>& read_entry) try {
    constexpr size_t kMaxItems = 4096;
    // The depth is limited, because serializing the manifest is recursive.
    ManifestJson json = ManifestJson::parse(text, [](int depth, auto, const auto&) {
        if (depth > 8) reject_archive("its manifest is corrupt");
        return true;
    });
    if (json.at("format") != kArchiveFormat)
        reject_archive(describe_unknown_format("it", json.at("format"), kArchiveFormat));
    const uint32_t checksum = json.at("checksum");
    json.erase("checksum");
    Manifest manifest{
        json.at("time"), json.at("host"), json.at("stale"), json.at("arbiter_key"), {}, {}};
    json.at("groups").get_to(manifest.applications);
    if (manifest.applications.empty() ||
        manifest.applications.size() + json.at("files").size() > kMaxItems)
        reject_archive("its manifest lists no group or too many items");
    size_t total_bytes = 0;
    for (const ManifestJson& item : json.at("files")) {
        HostFile file{item.at("path"), item.at("mode"), item.at("owner"), item.at("group"), ""};
        if (!file.path.starts_with('/') || file.mode > 0777 ||
            std::filesystem::path(file.path).lexically_normal().string() != file.path)
            reject_archive("its manifest has an invalid path or mode");
        file.contents = read_entry("files" + file.path);
        total_bytes += file.contents.size();
        if (item.at("checksum") != crc32c(file.contents) || total_bytes > kMaxHostFilesBytes)
            reject_archive(fmt::format("its copy of {} is corrupt", file.path));
        manifest.files.push_back(std::move(file));
    }
    const auto is_control = [](unsigned char c) { return c < 0x20 || c == 0x7f; };
    if (checksum != crc32c(dump_manifest(json)) ||
        std::ranges::any_of(manifest.time + manifest.host, is_control))
        reject_archive("its manifest is corrupt");
    json.at("backlogs").get_to(manifest.backlogs);
    return manifest;
} catch (const ManifestJson::exception&) {
    reject_archive("its manifest is corrupt");
}

Archive open_archive(const std::string& path) {
    Archive archive{path, {}, {}};
    const Fd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (read_range(file, 0, sizeof kManifestName) != kManifestName + std::string(1, '\0')) {
        for (const char* suffix : {".gz", ".tgz", ".xz", ".bz2", ".zst"}) {
            if (path.ends_with(suffix))
                reject_archive(path + " is named like a compressed file. Decompress it first");
        }
        SavedGroup group = open_snapshot(path, 0);
        const std::string name = group.header.group;
        archive.groups.emplace(name, std::move(group));
        return archive;
    }
    try {
        const std::map<std::string, TarEntry> entries = list_tar_entries(file.get());
        const auto find_entry = [&entries](const std::string& name) {
            if (!entries.contains(name)) reject_archive("it lacks the entry " + name);
            return entries.at(name);
        };
        const auto read_entry = [&](const std::string& name) {
            const auto [offset, size] = find_entry(name);
            if (size > kMaxHostFilesBytes) reject_archive("its entry " + name + " is too large");
            return read_range(file, offset, size);
        };
        archive.manifest = parse_manifest(read_entry(kManifestName), read_entry);
        for (const auto& [name, application] : archive.manifest.applications) {
            SavedGroup& group = archive.groups[name] =
                open_snapshot(path, find_entry(make_snapshot_path(name)).offset);
            if (group.header.group != name) reject_archive("a snapshot belongs to another group");
            group.application = application;
            if (archive.manifest.backlogs.contains(name))
                group.backlog =
                    open_backlog(path, find_entry(make_backlog_path(name)).offset, group.header);
        }
    } catch (const Failure& failure) {
        reject_archive(
            fmt::format("the backup {} is unusable: {}. Use another backup", path, failure.what()));
    }
    return archive;
}

}  // namespace assent::admin
