#include "admin/check/cluster_tools.h"

#include <algorithm>
#include <initializer_list>
#include <pugixml.hpp>
#include <system_error>

namespace assent::check {
namespace {

using diagnosis::ClusterTools, diagnosis::PacemakerPolicy, diagnosis::QdeviceUnit;

// Returns the path of `name` in the first of `directories` that contains it.
std::optional<std::filesystem::path> find_first(const std::filesystem::path& root,
                                                std::initializer_list<const char*> directories,
                                                const char* name) {
    for (const char* directory : directories) {
        std::filesystem::path path = root / directory / name;
        std::error_code ignored;
        if (std::filesystem::exists(path, ignored)) return path;
    }
    return std::nullopt;
}

bool has_program(const std::filesystem::path& root, const char* name) {
    return find_first(root, {"usr/sbin", "usr/bin", "usr/local/sbin", "usr/local/bin"}, name)
        .has_value();
}

// Searches for the unit file `name` in systemd's order of precedence.
std::optional<std::filesystem::path> find_unit_file(const std::filesystem::path& root,
                                                    const char* name) {
    return find_first(root,
                      {"etc/systemd/system", "run/systemd/system", "usr/local/lib/systemd/system",
                       "lib/systemd/system", "usr/lib/systemd/system"},
                      name);
}

// systemd ignores a unit file that is empty or a link to /dev/null.
bool is_masked(const std::filesystem::path& file) {
    std::error_code ignored;
    return !std::filesystem::is_regular_file(file, ignored) ||
           std::filesystem::is_empty(file, ignored);
}

QdeviceUnit detect_qdevice_unit(const std::filesystem::path& root) {
    const auto unit = find_unit_file(root, "corosync-qdevice.service");
    if (!unit) return QdeviceUnit::missing;
    if (is_masked(*unit)) return QdeviceUnit::masked;
    const auto drop_in = find_unit_file(root, "corosync-qdevice.service.d/assent.conf");
    return drop_in && !is_masked(*drop_in) ? QdeviceUnit::skipped : QdeviceUnit::unprotected;
}

}  // namespace

ClusterTools detect_cluster_tools(const std::filesystem::path& root) {
    std::error_code ignored;
    if (!std::filesystem::is_directory(root / "run/systemd/system", ignored)) return {};
    return {has_program(root, "pcs"), has_program(root, "crm"), detect_qdevice_unit(root)};
}

std::optional<PacemakerPolicy> parse_pacemaker_policy(std::string_view output) {
    // crm_mon may print warnings before the document.
    output.remove_prefix(std::min(output.find("<pacemaker-result"), output.size()));
    pugi::xml_document document;
    document.load_buffer(output.data(), output.size());
    const pugi::xml_node summary = document.child("pacemaker-result").child("summary");
    const pugi::xml_node options = summary.child("cluster_options");
    if (!options) return std::nullopt;
    // Pacemaker 3 has renamed the option.
    const bool fences = options.attribute("fencing-enabled")
                            .as_bool(options.attribute("stonith-enabled").as_bool(true));
    return PacemakerPolicy{
        .has_resources = summary.child("resources_configured").attribute("number").as_uint() > 0,
        .fences_without_quorum =
            fences && options.attribute("no-quorum-policy").value() == std::string_view("ignore")};
}

}  // namespace assent::check
