// What a seed makes of a run: the cluster, its clients, and how long faults last.
#pragma once

#include "clients.h"
#include "run.h"

namespace assent::sim {

Setup random_setup(const RunOptions& options, Random& random);
ClientsSetup random_clients(const RunOptions& options, const Setup& setup, Random& random);
// 2 to 30 s, and short as often as long: most of what goes wrong does so within a few faults.
int64_t faults_last(const RunOptions& options, Random& random);

}  // namespace assent::sim
