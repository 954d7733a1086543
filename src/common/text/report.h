// The parts of a report for troubleshooting that nodes and arbiters share.
#pragma once

#include <chrono>
#include <future>
#include <map>
#include <string>
#include <vector>

namespace assent::ctl {

inline constexpr size_t kMaxReportFileBytes = 16u << 20;

// Maps the name of each file in the report to its contents.
using ReportFiles = std::map<std::string, std::string>;

// Runs commands in parallel and collects their output. Each command has a time limit, because the
// service that it queries may hang. The class is not thread-safe.
class CommandCollector {
  public:
    explicit CommandCollector(double limit_s) : limit_(limit_s) {}

    void start(const std::string& file, const std::vector<std::string>& command);
    // Starts the commands that describe this host and `state_directory`, and those that read the
    // logs of assent and of the programs that can stop it or its resources.
    void start_host_queries(const std::string& state_directory);
    // Waits for all commands, and stores the combined standard output and error of each in `files`.
    void finish(ReportFiles& files);

  private:
    const std::chrono::duration<double> limit_;
    std::map<std::string, std::future<std::string>> outputs_;
};

// Returns all files except the JSON ones as one text.
std::string concatenate_files(const ReportFiles& files);

}  // namespace assent::ctl
