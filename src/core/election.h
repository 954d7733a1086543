// R2: who stands, and when.
#pragma once

#include "core/self.h"

namespace assent::core {

void on(Self& me, const Header& h, const Status& s);
void give_way(Self& me, Mastership& my, const Header& h, const Status& s);
bool eligible(const Self& me);
// stand now, later, or not
void follow_election(Self& me);
void stand(Self& me, bool handover, const Cause& why);
void election_timers(Self& me);

inline void give_way(const Self&, const Followed&, const Header&, const Status&) {}

}  // namespace assent::core
