// Fuzzes the input of a restore: the manifest of a backup, and the reports of other nodes.
#include "admin/archive/archive.h"
#include "consensus/core/assert.h"
#include "daemon/group/restore/assessment.h"
#include "input.h"

namespace {

using namespace assent;

void check_manifest(const std::string& text) {
    try {
        const auto read_member = [](const std::string& member) {
            ASSENT_ASSERT(member.starts_with("files/") && member.find("/../") == std::string::npos);
            return std::string();
        };
        ASSENT_ASSERT(!admin::parse_manifest(text, read_member).applications.empty());
    } catch (const Failure& failure) {
        ASSENT_ASSERT(failure.exit_code() == 65);
    }
}

void check_reports(fuzz::Input input) {
    restore::Survey survey{{0, 1}, {0, 2}, {NodeId(1), NodeId(2), NodeId(3)}};
    for (const NodeId node : survey.nodelist) {
        pb::RestoreReport report;
        if (report.ParseFromString(std::string(input.piece()))) survey.reports[node] = report;
    }
    const restore::Assessment assessment = restore::assess_restore(survey);
    ASSENT_ASSERT(assessment.wait_us >= 0 &&
                  uint64_t(assessment.wait_us) < 2 * restore::kMaxHolderWaitUs);
    ASSENT_ASSERT(restore::contains(assessment.clusters, survey.snapshot_cluster));
    ASSENT_ASSERT(!assessment.live_clusters.empty() || assessment.summary.risks());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    check_manifest(std::string(fuzz::Input(data, size).rest()));
    check_reports(fuzz::Input(data, size));
    return 0;
}
