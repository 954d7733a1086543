#include "admin/host/inspection.h"

#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstring>
#include <filesystem>
#include <sstream>

#include "admin/host/host_files.h"
#include "common/base/exit_code.h"
#include "common/base/process.h"
#include "common/net/gnutls_wrappers.h"
#include "common/net/token_key.h"
#include "common/settings/config.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"

namespace assent::admin {
namespace {

// corosync opens its log file even for a test, which the agent's sandbox forbids, and would report
// an error only there. The result has the same line numbers as `conf`.
std::string log_only_to_stderr(const std::string& conf) {
    std::string text;
    std::istringstream lines(conf);
    for (std::string line; std::getline(lines, line); text += '\n') {
        const std::string_view key = trim_blanks(std::string_view(line).substr(0, line.find(':')));
        if (key != "logfile" && key != "to_logfile") text += line;
    }
    return text + "logging {\nto_stderr: yes\nto_syslog: no\ntimestamp: off\ndebug: off\n}\n";
}

// "corosync -t" of version 3.1.7 exits before votequorum has checked the section "quorum".
Result<void> check_quorum_options(const std::string& conf) try {
    Section quorum = section_of(parse_corosync_conf(conf), "quorum");
    if (!quorum["provider"].empty() && quorum["provider"] != "corosync_votequorum")
        return Error{fmt::format("the quorum provider {} does not exist", quorum["provider"])};
    if (quorum["device.model"].empty()) return {};
    for (const char* key : {"two_node", "auto_tie_breaker", "last_man_standing", "allow_downscale"})
        if (quorum[key] == "1") return Error{fmt::format("a quorum device excludes {}", key)};
    if (std::atoi(quorum["expected_votes"].c_str()) && quorum["device.votes"].empty())
        return Error{"expected_votes requires the quorum device's votes"};
    return {};
} catch (const Failure& failure) {
    return Error{failure.what()};
}

// Returns when the first certificate in a PEM file expires, or 0 if there is none.
int64_t find_expiry_ms(std::string_view pem) {
    const auto certificate = gnutls::parse_certificate(gnutls::as_datum(pem), GNUTLS_X509_FMT_PEM);
    if (!certificate) return 0;
    return std::max<int64_t>(gnutls_x509_crt_get_expiration_time(certificate.get()), 0) * 1000;
}

// The links are examined directly, because the agent has no access to systemd.
std::string make_wants_path(const std::string& unit, const std::string& target) {
    return fmt::format("/etc/systemd/system/{}.target.wants/{}", target, unit);
}

// Masking a unit keeps the link that enables it. A mask in /run ends at the next boot.
bool is_unit_masked(const std::string& unit) {
    struct stat file {};
    return ::stat(("/etc/systemd/system/" + unit).c_str(), &file) == 0 &&
           (S_ISCHR(file.st_mode) || file.st_size == 0);
}

// pacemaker.service starts corosync, and assentd.service starts the agent.
std::vector<std::string> list_disabled_units(const Section& settings) {
    std::vector<std::string> units;
    if (is_unit_masked("corosync.service") ||
        !(is_unit_enabled("corosync.service") || is_unit_enabled("pacemaker.service")))
        units.emplace_back("corosync");
    if (!is_unit_enabled("assentd.service")) units.emplace_back("assentd");
    if (is_unit_masked("assent-agent.service")) units.emplace_back("assent-agent");
    if (uses_etcd(settings) && !is_unit_enabled("assent-etcd.service"))
        units.emplace_back("assent-etcd");
    return units;
}

}  // namespace

bool uses_etcd(const Section& settings) {
    return std::ranges::count(parse_config(settings).groups, kEtcdUser, &GroupConfig::user) > 0;
}

bool is_unit_enabled(const std::string& unit, const std::string& target) {
    std::error_code error;
    return std::filesystem::is_symlink(make_wants_path(unit, target), error) &&
           !is_unit_masked(unit);
}

uint64_t find_backup_timer_time_ms() {
    const std::string unit = "assent-backup.timer";
    struct stat link {};
    if (::lstat(make_wants_path(unit, "timers").c_str(), &link) != 0 || is_unit_masked(unit))
        return 0;
    return std::max<int64_t>(link.st_mtime, 1) * 1000;
}

Result<void> test_corosync_conf(const std::string& conf, TimePoint deadline) {
    const std::string text = log_only_to_stderr(conf);
    const Fd input(::memfd_create("corosync.conf", MFD_CLOEXEC));
    if (::geteuid() != 0 || !input ||
        ::pwrite(input.get(), text.data(), text.size(), 0) != std::ssize(text))
        return check_quorum_options(conf);
    const char* const program =
        ::access("/usr/sbin/corosync", X_OK) ? "corosync" : "/usr/sbin/corosync";
    Result<CapturedProgram> test = capture_program({program, "-t", "-c", "/dev/stdin"},
                                                   {deadline - Clock::now(), input.get()});
    if (!test || !test->status || *test->status == 0) return check_quorum_options(conf);
    // The first error is the cause, and the last line only states that corosync exits.
    std::istringstream lines(test->output);
    for (std::string line; std::getline(lines, line);) {
        if (line.starts_with("notice") || line.starts_with("info") || line.starts_with("warning"))
            continue;
        if (const size_t label = line.find("] "); label != line.npos && line.starts_with("error"))
            line.erase(0, label + 2);
        if (const size_t name = line.find("/dev/stdin:"); name != line.npos)
            line.replace(name, std::strlen("/dev/stdin:"), "line ");
        line.erase(line.find_last_not_of(". ") + 1);
        return Error{line};
    }
    return Error{"'corosync -t' fails"};
}

Result<void> test_daemon_options(const std::string& defaults, TimePoint deadline) {
    constexpr std::string_view kAssignment = "ASSENTD_OPTIONS=";
    std::string options;
    std::istringstream lines(defaults);
    for (std::string line; std::getline(lines, line);)
        if (const std::string_view text = trim_blanks(line); text.starts_with(kAssignment))
            options = text.substr(kAssignment.size());
    if (options.find_first_of("\"'") == 0 && options.size() > 1 && options.ends_with(options[0]))
        options = options.substr(1, options.size() - 2);
    if (options.empty() || options.find_first_of("\"'\\$#") != options.npos) return {};
    // systemd passes these options after -f, and splits them at blanks; see systemd.service(5).
    std::vector<std::string> command{"assentd", "-t"};
    std::istringstream words(options);
    for (std::string word; words >> word;) command.push_back(word);
    const Result<CapturedProgram> test = capture_program(command, {deadline - Clock::now()});
    if (!test || test->status != W_EXITCODE(int(ExitCode::usage), 0)) return {};
    return Error{test->output.substr(0, test->output.find('\n'))};
}

pb::HostInspection inspect_host(const Section& settings,
                                const std::vector<std::pair<uint32_t, uint32_t>>& dead_links) {
    pb::HostInspection result;
    const auto try_to = [](const auto& inspect) {
        try {
            inspect();
        } catch (const Failure&) {
            // Other findings report invalid configuration files.
        }
    };
    // An invalid configuration file must not hide a changed key at the default path.
    std::string secret;
    try_to([&] { secret = read_conf_text(kAuthkeyPath); });
    try_to([&] { secret = read_node_secret(); });
    uint32_t digest = 0;
    if (!secret.empty()) std::memcpy(&digest, net::digest_secret(secret).data(), sizeof digest);
    result.set_authkey_digest(digest);
    try_to([&] {
        for (const std::string& path : settings::list_files(read_assent_conf(kAssentConfPath),
                                                            settings::Type::certificate_file)) {
            const int64_t expires_ms = find_expiry_ms(read_conf_text(path));
            if (!expires_ms) continue;
            result.add_certificates()->set_path(path);
            result.mutable_certificates()->rbegin()->set_expires_ms(expires_ms);
        }
    });
    try_to([&] {
        const std::string notice = read_conf_text(settings::kRemovalNoticePath);
        result.set_removal_notice(notice.substr(0, notice.find('\n')));
    });
    // The first directory shows that systemd manages the host; see sd_booted(3).
    if (::access("/run/systemd/system", F_OK) == 0)
        for (const std::string& unit : list_disabled_units(settings))
            result.add_disabled_units(unit);
    for (const auto& [node, link] : dead_links) {
        result.add_dead_links()->set_node(node);
        result.mutable_dead_links()->rbegin()->set_link(link);
    }
    return result;
}

}  // namespace assent::admin
