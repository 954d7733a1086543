#include "common/text/report.h"

#include <fmt/format.h>

#include "common/base/process.h"

namespace assent::ctl {

void CommandCollector::start(const std::string& file, const std::vector<std::string>& command) {
    outputs_[file] = std::async(std::launch::async, [command, limit = limit_] {
        const auto program =
            capture_program(command, {.timeout = limit, .max_output_bytes = kMaxReportFileBytes});
        if (!program) return program.error() + "\n";
        return program->output + (program->status ? "" : "(killed at the time limit)\n");
    });
}

void CommandCollector::start_host_queries(const std::string& state_directory) {
    start("host.txt",
          {"sh", "-c", "date; uname -a; uptime; free -m; ip -br address; df -h $0; ls -lR $0",
           state_directory});
    // Each source has its own limit of lines, so that a verbose one cannot displace the others.
    const auto read_journal = [this](const char* file, std::vector<std::string> filter) {
        filter.insert(filter.begin(),
                      {"journalctl", "--no-pager", "-o", "short-iso-precise", "-n", "20000"});
        start(file, filter);
    };
    read_journal("journal.txt", {"-t", "assentd", "-t", "assent-agent", "-t", "assent-arbiterd",
                                 "-t", "corosync"});
    read_journal("journal-backup.txt", {"-u", "assent-backup"});
    read_journal("journal-etcd.txt", {"-t", "assent-etcd"});
    read_journal("journal-kernel.txt", {"-t", "kernel", "-p", "warning"});
    read_journal("journal-pacemaker.txt", {"-u", "pacemaker", "-u", "sbd"});
    read_journal("journal-systemd.txt", {"-t", "systemd"});
    // Some hosts have no journal.
    start("syslog.txt",
          {"sh", "-c",
           "grep -shE ' "
           "(assent(d|ctl|-agent|-arbiterd|-etcd)|corosync|pacemaker[-a-z]*|sbd|systemd)\\[' "
           "/var/log/syslog /var/log/messages | tail -n 20000"});
}

void CommandCollector::finish(ReportFiles& files) {
    for (auto& [file, output] : outputs_) files[file] = output.get();
}

std::string concatenate_files(const ReportFiles& files) {
    std::string combined;
    for (const auto& [name, text] : files) {
        if (!name.ends_with(".json")) combined += fmt::format("==== {}\n{}\n", name, text);
    }
    return combined;
}

}  // namespace assent::ctl
