#include "etcd/api/metrics.h"

#include <fmt/format.h>
#include <sys/resource.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "common/base/clock.h"
#include "etcd/api/maintenance_service.h"

namespace assent::etcd {
namespace {

// The names of the values of Code in gRPC's metrics.
constexpr const char* kGrpcCodeNames[] = {
    "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
    "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
    "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
    "DataLoss", "Unauthenticated"};

const int64_t kProcessStartUs = wall_now_us();

class MetricsPage {
  public:
    explicit MetricsPage(std::string_view cluster) {
        for (const char c : cluster) {
            if (c == '\\' || c == '"') cluster_label_ += '\\';
            cluster_label_ += c;
        }
        cluster_label_ = fmt::format("cluster=\"{}\"", cluster_label_);
    }

    // Begins a metric, to which the following samples belong.
    void declare(const char* type, const char* name, const char* help) {
        name_ = name;
        text += fmt::format("# HELP {0} {1}\n# TYPE {0} {2}\n", name, help, type);
    }
    // `labels` is empty or a list such as a="1",b="2".
    void add_sample(const std::string& labels, auto value, const char* suffix = "") {
        text += fmt::format("{}{}{} {}\n", name_, suffix, labels.empty() ? "" : "{" + labels + "}",
                            +value);
    }
    void add_histogram(const std::string& labels, const DurationHistogram& histogram) {
        const std::string prefix = labels.empty() ? "" : labels + ",";
        uint64_t count = 0;
        for (size_t i = 0; i < histogram.buckets.size(); ++i) {
            const double bound_s = double(histogram.get_upper_bound_us(i)) / 1e6;
            add_sample(fmt::format("{}le=\"{}\"", prefix, bound_s), count += histogram.buckets[i],
                       "_bucket");
        }
        add_sample(prefix + "le=\"+Inf\"", histogram.count, "_bucket");
        add_sample(labels, double(histogram.sum_us) / 1e6, "_sum");
        add_sample(labels, histogram.count, "_count");
    }
    // Adds a metric with one sample. The metrics that etcd defines keep exactly etcd's labels.
    void add(const char* type, const char* name, auto value, const char* help) {
        declare(type, name, help);
        add_sample(std::string_view(name).starts_with("assent_") ? cluster_label_ : "", value);
    }

    std::string text;

  private:
    const char* name_ = "";
    std::string cluster_label_;
};

void add_store_metrics(MetricsPage& page, const Replica& replica, const CallStatistics& calls,
                       const ServiceMetrics& metrics) {
    const auto count_calls = [&calls](Method method) {
        return calls.methods[size_t(method)].started;
    };
    const Replica::State& state = replica.state();
    const Store& store = replica.store();
    page.add("gauge", "etcd_server_has_leader", state.master != 0, "Whether a master is known.");
    page.add("gauge", "etcd_server_is_leader", state.is_master, "Whether this node is the master.");
    page.add("counter", "etcd_server_leader_changes_seen_total", metrics.master_change_total,
             "New masters that this process has seen.");
    page.add("gauge", "etcd_server_proposals_applied_total", state.applied,
             "Ledger index of the last applied write.");
    page.add("gauge", "etcd_server_proposals_pending", metrics.pending_writes,
             "Write calls that are waiting for their result.");
    page.add("counter", "etcd_server_proposals_failed_total", metrics.failed_write_total,
             "Write calls that timed out or found no master.");
    page.add("gauge", "etcd_server_quota_backend_bytes", store.metadata().quota_bytes(),
             "Size limit of the store.");
    page.add("gauge", "etcd_mvcc_db_total_size_in_bytes", store.size_bytes(),
             "Size that counts against the quota.");
    page.add("gauge", "etcd_mvcc_db_total_size_in_use_in_bytes", store.size_bytes(),
             "Size that counts against the quota.");
    page.add("counter", "etcd_mvcc_range_total", count_calls(Method::range), "Range calls.");
    page.add("counter", "etcd_mvcc_put_total", count_calls(Method::put), "Put calls.");
    page.add("counter", "etcd_mvcc_delete_total", count_calls(Method::delete_range),
             "DeleteRange calls.");
    page.add("counter", "etcd_mvcc_txn_total", count_calls(Method::txn), "Txn calls.");
    page.add("gauge", "etcd_debugging_mvcc_keys_total", store.key_count(), "Keys in the store.");
    page.add("gauge", "etcd_debugging_mvcc_current_revision", uint64_t(store.revision()),
             "Revision of the store.");
    page.add("gauge", "etcd_debugging_mvcc_compact_revision", uint64_t(store.compact_revision()),
             "Revision of the last compaction.");
    page.add("gauge", "etcd_debugging_mvcc_watch_stream_total", metrics.watch_streams,
             "Open watch streams.");
    page.add("gauge", "etcd_debugging_mvcc_watcher_total", metrics.watchers, "Active watchers.");
    page.add("counter", "etcd_debugging_mvcc_events_total", metrics.sent_event_total,
             "Events sent to watchers.");
    page.add("gauge", "assent_etcd_serving", state.is_serving,
             "Whether this node can serve calls.");
    page.add("gauge", "assent_etcd_no_space_alarm", store.metadata().no_space_member() != 0,
             "Whether the NOSPACE alarm is active.");
    page.add("gauge", "assent_etcd_leases", store.leases().size(), "Leases in the store.");
    page.add("gauge", "assent_etcd_lock_waiters", metrics.lock_waiters,
             "Lock, Campaign and Observe calls that are waiting.");
    page.add("counter", "assent_etcd_refusals_total", metrics.refusal_total,
             "Calls refused because of credentials, permissions or limits.");
    page.declare("gauge", "etcd_server_version", "The version of etcd whose API is served.");
    page.add_sample(fmt::format("server_version=\"{}\"", kEtcdVersion), 1);
}

void add_call_metrics(MetricsPage& page, const CallStatistics& calls) {
    const auto for_each_method = [&calls](const auto& add) {
        for (const MethodStatistics& method : calls.methods) {
            const size_t slash = method.path.rfind('/');
            if (slash == std::string_view::npos) continue;
            add(fmt::format(R"(grpc_method="{}",grpc_service="{}",grpc_type="{}")",
                            method.path.substr(slash + 1), method.path.substr(1, slash - 1),
                            method.type),
                method);
        }
    };
    page.declare("counter", "grpc_server_started_total", "Calls that have begun.");
    for_each_method([&page](const std::string& labels, const MethodStatistics& method) {
        page.add_sample(labels, method.started);
    });
    page.declare("counter", "grpc_server_handled_total", "Calls that have ended, by status.");
    for_each_method([&page](const std::string& labels, const MethodStatistics& method) {
        // A rate misses the first errors of a series that does not exist before them.
        for (size_t code = 0; code < (method.started ? method.finished.size() : 1); ++code)
            page.add_sample(fmt::format("grpc_code=\"{}\",{}", kGrpcCodeNames[code], labels),
                            method.finished[code]);
    });
    page.declare("histogram", "grpc_server_handling_seconds", "Durations of the calls.");
    for_each_method([&page](const std::string& labels, const MethodStatistics& method) {
        if (method.started) page.add_histogram(labels, method.durations);
    });
    page.add("counter", "etcd_network_client_grpc_received_bytes_total", calls.received_bytes,
             "Size of the requests.");
    page.add("counter", "etcd_network_client_grpc_sent_bytes_total", calls.sent_bytes,
             "Size of the responses.");
}

void add_node_metrics(MetricsPage& page, const LocalNode& node) {
    const ClusterStatus& cluster = node.cluster();
    page.add("gauge", "etcd_server_proposals_committed_total", cluster.confirmed_index,
             "Ledger index of the last confirmed entry.");
    page.declare("histogram", "etcd_disk_wal_fsync_duration_seconds",
                 "Time that assentd takes to make ledger entries durable.");
    page.add_histogram("", cluster.ledger_syncs);
    page.declare("histogram", "etcd_disk_backend_commit_duration_seconds",
                 "Durations of the flushes of the database.");
    page.add_histogram("", node.storage_statistics().flush_durations);
    page.add("gauge", "assent_etcd_disk_bytes", node.storage_statistics().disk_bytes,
             "Size of the database's files.");

    using Link = ClusterStatus::Link;
    const auto add_counter = [&](const char* name, const char* label, uint64_t Link::*value,
                                 const char* help) {
        page.declare("counter", name, help);
        for (const Link& link : cluster.links)
            page.add_sample(fmt::format("{}=\"{:x}\"", label, link.node), link.*value);
    };
    add_counter("etcd_network_peer_sent_bytes_total", "To", &Link::sent_bytes,
                "Bytes that assentd has sent over TCP, for all groups.");
    add_counter("etcd_network_peer_received_bytes_total", "From", &Link::received_bytes,
                "Bytes that assentd has received over TCP, for all groups.");
    add_counter("etcd_network_peer_sent_failures_total", "To", &Link::failures,
                "Connections of assentd that have failed or could not be established.");
    page.declare("gauge", "etcd_network_active_peers", "Whether assentd is connected to a node.");
    for (const Link& link : cluster.links)
        page.add_sample(fmt::format(R"(Local="{:x}",Remote="{:x}")", cluster.node, link.node),
                        link.is_up);
    page.declare("histogram", "etcd_network_peer_round_trip_time_seconds",
                 "Round-trip times between the daemons.");
    for (const Link& link : cluster.links)
        page.add_histogram(fmt::format("To=\"{:x}\"", link.node), link.round_trips);
}

// The files in /proc are generated from memory, so reading them does not block.
void add_process_metrics(MetricsPage& page) {
    uint64_t virtual_pages = 0, resident_pages = 0;
    std::ifstream("/proc/self/statm") >> virtual_pages >> resident_pages;
    const auto page_bytes = uint64_t(::sysconf(_SC_PAGESIZE));
    page.add("gauge", "process_resident_memory_bytes", resident_pages * page_bytes,
             "Resident memory.");
    page.add("gauge", "process_virtual_memory_bytes", virtual_pages * page_bytes,
             "Virtual memory.");
    timespec cpu{};
    ::clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu);
    page.add("counter", "process_cpu_seconds_total", double(cpu.tv_sec) + double(cpu.tv_nsec) / 1e9,
             "User and system CPU time.");
    page.add("gauge", "process_start_time_seconds", kProcessStartUs / 1'000'000,
             "Start of the process since 1970.");
    std::error_code error;
    page.add("gauge", "process_open_fds",
             std::distance(std::filesystem::directory_iterator("/proc/self/fd", error), {}),
             "Open file descriptors.");
    rlimit files{};
    ::getrlimit(RLIMIT_NOFILE, &files);
    page.add("gauge", "process_max_fds", files.rlim_cur, "Limit on open file descriptors.");
}

}  // namespace

std::string format_metrics(const Replica& replica, const LocalNode& node,
                           const CallStatistics& calls, const ServiceMetrics& metrics) {
    MetricsPage page(node.cluster().name);
    add_store_metrics(page, replica, calls, metrics);
    add_call_metrics(page, calls);
    add_node_metrics(page, node);
    add_process_metrics(page);
    return std::move(page.text);
}

}  // namespace assent::etcd
