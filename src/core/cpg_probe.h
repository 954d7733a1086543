// A silent CPG tells elections that a host is gone, seconds before corosync does. The transport notices the silence, and its end, by
// this node's own messages: so a STATUS goes out as a probe.
#pragma once

#include "core/self.h"

namespace assent::core {

void on(Self& me, const event::TransportReport& e);
void probe_cpg(Self& me);
// While CPG is silent: the last probe may be lost.
int64_t next_probe_us(const Self& me);

}  // namespace assent::core
