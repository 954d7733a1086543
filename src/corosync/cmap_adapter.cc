#include "corosync/cmap_adapter.h"

#include <corosync/cmap.h>
#include <corosync/corotypes.h>
#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <utility>

#include "common/settings/syntax.h"
#include "corosync/addresses.h"
#include "corosync/status.h"

namespace assent {

namespace {

// The maximum size of a cmap value in corosync. Do not increase it.
constexpr size_t kMaxValueBytes = 16'384;
constexpr size_t kMaxKeys = 65'536;
constexpr useconds_t kOpenRetryUs = 50'000;
constexpr int kMaxOpenRetries = 200;
constexpr uint32_t kMaxLinks = 8;
// votequorum stores a node's votes in 8 bits.
constexpr uint32_t kMaxVotes = 255;

const char* const kReloadKey = "config.reload_in_progress";

std::string priority_key(uint32_t link) {
    return fmt::format("interface.{}.knet_link_priority", link);
}

template <typename T> std::string format_number(const char* bytes) {
    T value;
    std::memcpy(&value, bytes, sizeof value);
    return std::to_string(value);
}

std::string format_value(cmap_value_types_t type, const char* bytes, size_t size) {
    switch (type) {
        case CMAP_VALUETYPE_INT8: return format_number<int8_t>(bytes);
        case CMAP_VALUETYPE_UINT8: return format_number<uint8_t>(bytes);
        case CMAP_VALUETYPE_INT16: return format_number<int16_t>(bytes);
        case CMAP_VALUETYPE_UINT16: return format_number<uint16_t>(bytes);
        case CMAP_VALUETYPE_INT32: return format_number<int32_t>(bytes);
        case CMAP_VALUETYPE_UINT32: return format_number<uint32_t>(bytes);
        case CMAP_VALUETYPE_INT64: return format_number<int64_t>(bytes);
        case CMAP_VALUETYPE_UINT64: return format_number<uint64_t>(bytes);
        case CMAP_VALUETYPE_FLOAT: return format_number<float>(bytes);
        case CMAP_VALUETYPE_DOUBLE: return format_number<double>(bytes);
        case CMAP_VALUETYPE_STRING: return std::string(bytes, ::strnlen(bytes, size));
        case CMAP_VALUETYPE_BINARY: return {};
    }
    return {};
}

void on_notify(cmap_handle_t, cmap_track_handle_t, int32_t, const char* key,
               cmap_notify_value value, cmap_notify_value, void* data) {
    auto* cmap = static_cast<Cmap*>(data);
    if (std::strcmp(key, kReloadKey) != 0) return cmap->on_key_changed();
    cmap->on_reload(value.type == CMAP_VALUETYPE_UINT8 && value.len == 1 &&
                    *static_cast<const uint8_t*>(value.data) != 0);
}

std::optional<uint32_t> parse_uint32(std::string_view text) {
    uint32_t value = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
    if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
    return value;
}

}  // namespace

int Cmap::open() {
    cmap_handle_t handle = 0;
    cs_error_t error = cmap_initialize_map(&handle, CMAP_MAP_DEFAULT);
    if (error != CS_OK) return error;
    const int32_t changes = CMAP_TRACK_ADD | CMAP_TRACK_DELETE | CMAP_TRACK_MODIFY;
    cmap_track_handle_t track = 0;
    int fd = -1;
    if ((error = cmap_track_add(handle, kReloadKey, changes, on_notify, this, &track)) != CS_OK ||
        (error = cmap_track_add(handle, "nodelist.", changes | CMAP_TRACK_PREFIX, on_notify, this,
                                &track)) != CS_OK ||
        (error = cmap_fd_get(handle, &fd)) != CS_OK) {
        cmap_finalize(handle);
        return error;
    }
    handle_ = handle;
    fd_ = fd;
    reloading_ = reloaded_ = keys_changed_ = false;
    return CS_OK;
}

void Cmap::close() {
    if (fd_ < 0) return;
    cmap_finalize(handle_);
    fd_ = -1;
}

int Cmap::dispatch() { return cmap_dispatch(handle_, CS_DISPATCH_ALL); }

void Cmap::on_reload(bool in_progress) {
    if (reloading_ && !in_progress) reloaded_ = true;
    reloading_ = in_progress;
}

bool Cmap::take_change_flag() {
    if (reloading_ || (!reloaded_ && !keys_changed_)) return false;
    keys_changed_ = false;
    if (!std::exchange(reloaded_, false)) return true;
    std::string status;
    // Ignore a failed reload, because corosync then applies none of the new settings.
    return read("config.reload_status", status) != CS_OK || status == "1";
}

int Cmap::read(const std::string& key, std::string& value) {
    char bytes[kMaxValueBytes];
    size_t size = sizeof bytes;
    cmap_value_types_t type{};
    const cs_error_t error = cmap_get(handle_, key.c_str(), bytes, &size, &type);
    if (error == CS_OK) value = format_value(type, bytes, std::min(size, sizeof bytes));
    return error;
}

int Cmap::list(const std::string& prefix, std::vector<std::string>& keys) {
    cmap_iter_handle_t iter = 0;
    cs_error_t error = cmap_iter_init(handle_, prefix.c_str(), &iter);
    if (error != CS_OK) return error;
    char key[CMAP_KEYNAME_MAXLEN + 1];
    size_t size = 0;
    cmap_value_types_t type{};
    while (keys.size() < kMaxKeys &&
           (error = cmap_iter_next(handle_, iter, key, &size, &type)) == CS_OK)
        keys.emplace_back(key);
    cmap_iter_finalize(handle_, iter);
    return error == CS_ERR_NO_SECTIONS ? CS_OK : error;
}

int Cmap::remove_all(const std::string& prefix) {
    std::vector<std::string> keys;
    int error = list(prefix, keys);
    // A listing can return a key twice.
    std::sort(keys.begin(), keys.end());
    keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
    for (size_t i = 0; i < keys.size() && error == CS_OK; ++i) error = remove(keys[i]);
    return error;
}

int Cmap::read_all(const std::string& prefix, Section& values) {
    std::vector<std::string> keys;
    int error = list(prefix, keys);
    if (error != CS_OK) return error;
    for (const std::string& key : keys) {
        std::string value;
        error = read(key, value);
        // The key may have been deleted since it was listed.
        if (error == CS_ERR_NOT_EXIST) continue;
        if (error != CS_OK) return error;
        values[key.substr(prefix.size())] = std::move(value);
    }
    return CS_OK;
}

int Cmap::read_cluster(Cluster& cluster) {
    Section nodelist;
    Section totem;
    int error = read_all("nodelist.", nodelist);
    // Read only selected keys, because the 'totem' section can contain corosync's secret key.
    std::vector<std::string> keys = {"transport", "clear_node_high_bit", "cluster_name",
                                     "crypto_cipher", "secauth"};
    for (uint32_t link = 0; link < kMaxLinks; ++link) keys.push_back(priority_key(link));
    for (size_t i = 0; i < keys.size() && error == CS_OK; ++i) {
        std::string value;
        error = read("totem." + keys[i], value);
        if (error == CS_OK) totem[keys[i]] = value;
        if (error == CS_ERR_NOT_EXIST) error = CS_OK;
    }
    if (error != CS_OK) return error;
    cluster = parse_nodelist(nodelist, totem);
    cluster.name = totem["cluster_name"];
    cluster.encrypted = is_encryption_enabled(totem);
    return CS_OK;
}

int Cmap::read_votequorum(bool& present) {
    std::string provider;
    const int error = read("quorum.provider", provider);
    present = provider == "corosync_votequorum";
    return error == CS_ERR_NOT_EXIST ? int(CS_OK) : error;
}

int Cmap::read_device(DeviceSettings& device) {
    std::string model, timeout;
    int error = read("quorum.device.model", model);
    if (error == CS_OK) error = read("quorum.device.timeout", timeout);
    device.is_assent_model = model == "assent";
    if (const auto ms = parse_uint32(timeout)) device.timeout_us = int64_t(*ms) * 1000;
    return error == CS_ERR_NOT_EXIST ? int(CS_OK) : error;
}

int Cmap::set(const std::string& key, const StatusValue& value) {
    const char* key_name = key.c_str();
    if (auto* u8 = std::get_if<uint8_t>(&value)) return cmap_set_uint8(handle_, key_name, *u8);
    if (auto* u32 = std::get_if<uint32_t>(&value)) return cmap_set_uint32(handle_, key_name, *u32);
    if (auto* u64 = std::get_if<uint64_t>(&value)) return cmap_set_uint64(handle_, key_name, *u64);
    return cmap_set_string(handle_, key_name, std::get<std::string>(value).c_str());
}

int Cmap::remove(const std::string& key) {
    // With libqb 2.0.6, a key survives its first deletion if a similar key was added while a
    // listing rested on it. Do not compensate for that here, because a stale status key is harmless
    // compared with damage to corosync's map.
    const cs_error_t error = cmap_delete(handle_, key.c_str());
    return error == CS_ERR_NOT_EXIST ? CS_OK : error;
}

Cluster parse_nodelist(const Section& nodelist, const Section& totem) {
    std::map<uint32_t, Node> by_position;
    for (const auto& [key, value] : nodelist) {
        if (!key.starts_with("node.")) continue;
        const size_t dot = key.find('.', 5);
        const auto position = dot == std::string::npos
                                  ? std::nullopt
                                  : parse_uint32(std::string_view(key).substr(5, dot - 5));
        if (!position) continue;
        Node& node = by_position[*position];
        const std::string_view field = std::string_view(key).substr(dot + 1);
        if (field == "nodeid")
            node.id = NodeId(parse_uint32(value).value_or(0));
        else if (field == "name")
            node.name = value;
        else if (field == "quorum_votes")
            node.votes = std::min(parse_uint32(value).value_or(1), kMaxVotes);
        else if (field.starts_with("ring") && field.ends_with("_addr") && field.size() == 10)
            node.configured[uint32_t(field[4] - '0')] = value;
    }
    Cluster cluster;
    for (auto& [position, node] : by_position) {
        const auto ring0_address = node.configured.find(0);
        if (!node.id && ring0_address != node.configured.end())
            node.id = generate_node_id(ring0_address->second, totem).value_or(NodeId());
        if (node.id) {
            cluster.nodes.push_back(std::move(node));
        } else if (ring0_address != node.configured.end()) {
            cluster.unidentified.push_back(std::move(node));
        }
    }
    for (uint32_t link = 0; link < kMaxLinks; ++link) {
        const auto priority = totem.find(priority_key(link));
        if (priority != totem.end())
            cluster.link_priorities[link] = parse_uint32(priority->second).value_or(1);
    }
    std::ranges::sort(cluster.nodes, {}, &Node::id);
    return cluster;
}

std::optional<std::string> member_address(std::string_view member, size_t link) {
    const std::string marker = fmt::format("r({}) ip(", link);
    const size_t marker_position = member.find(marker);
    if (marker_position == std::string_view::npos) return std::nullopt;
    const std::string_view rest = member.substr(marker_position + marker.size());
    const size_t end = rest.find(')');
    if (end == 0 || end == std::string_view::npos) return std::nullopt;
    return std::string(rest.substr(0, end));
}

void remove_stale_status_keys(pid_t pid) {
    Cmap cmap;
    int error = cmap.open();
    for (int i = 0; i < kMaxOpenRetries && classify_cs_error(error) == CsStatus::try_again; ++i) {
        ::usleep(kOpenRetryUs);
        error = cmap.open();
    }
    std::string pid_text;
    if (error == CS_OK) error = cmap.read(std::string(kStatusPrefix) + "pid", pid_text);
    if (error != CS_OK && error != CS_ERR_NOT_EXIST) return;
    const pid_t writer = pid_t(parse_uint32(pid_text).value_or(0));
    const bool is_writer_gone =
        !writer || writer == pid || (::kill(writer, 0) != 0 && errno == ESRCH);
    if (is_writer_gone) cmap.remove_all(kStatusPrefix);
}

}  // namespace assent
