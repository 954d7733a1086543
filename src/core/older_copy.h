// R15: a ledger that went back, with a virtual machine that was rolled back or a folder that was restored. It has forgotten
// acks and votes, and does not know it; a node that heard them does, and tells it in STATUS. So do the arbiters.
#pragma once

#include "core/self.h"

namespace assent::core {

void hear_of_dropped(Self& me, const Header& h, const Status& s);
void end_as_rolled_back(Self& me, NodeId knows, const Cause& later);
int64_t untold_until_us(const Self& me);
// somebody in the view may still have to say that this ledger went back
bool untold(const Self& me);
bool may_have_forgotten(const Self& me);
void expect_to_be_told(Self& me, const std::vector<NodeId>& members_before);
bool may_vote_for(const Self& me, Position last);
void see_whether_whole(Self& me);

}  // namespace assent::core
