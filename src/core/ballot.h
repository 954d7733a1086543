// R1, R2: a node leaves its epoch for a later one, and a master gives its own up.
#pragma once

#include "core/self.h"

namespace assent::core {

void become_master(Self& me, std::vector<Member> voters, std::map<ArbiterId, ArbiterRecord> told);
void forget_master(Self& me, const Cause& why);
int64_t longer_each_time_us(Self& me, int64_t us);
void let_others_stand(Self& me, int64_t at_least_us);
void leave_epoch(Self& me, Mastership& my, const Cause& why);
void leave_epoch(Self& me, Followed& theirs, const Cause&);
void step_down(Self& me, Mastership& my, const Cause& why);
void freed(Self& me, Mastership& my, const Cause& why);
void take_back_promises(Self& me);
void raise_ballot(Self& me, Epoch epoch, NodeId voted_for, const Cause& why);

}  // namespace assent::core
