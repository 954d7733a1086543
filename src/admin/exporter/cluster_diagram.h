// Renders the cluster diagram of the status page, with the participants on a circle and the
// arbiters below them.
#pragma once

#include "admin/exporter/html.h"
#include "admin/exporter/sample.h"

namespace assent::exporter {

// Returns the diagram as an SVG element, or a placeholder paragraph if the group has no
// participants. The diagram shows only connections whose state is known to this node: its own, the
// master's, and those that are reported in `dead_paths`.
Html render_cluster_diagram(const Status& status);
// Returns the class in page.css that colours a participant according to its condition.
const char* select_tone(const Participant& participant);

}  // namespace assent::exporter
