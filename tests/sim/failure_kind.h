// This type has its own header so that run.h does not need world.h, which is slow to compile.
#pragma once

namespace assent::sim {

// The kind of check that ended a run.
enum class FailureKind { none, safety, liveness };

}  // namespace assent::sim
