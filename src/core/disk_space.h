// Disks that are full. A master takes nothing new while that could not be stored by a majority; what is under way still fits,
// for the disks say so before they are full. A node that has no space at all falls behind and counts for nothing until it has.
#pragma once

#include "core/self.h"

namespace assent::core {

void on(Self& me, const event::Disk& e);
bool takes_deletes(const Self& me);
// That keep writes from being confirmed; none: none do.
Reason full_disks(const Self& me);
// Why it takes no new write; none: it does.
Reason no_space_for_new(const Self& me, const Mastership& my);
// a follower
bool takes(const Self& me, const Entry& e);
NodeId better_master(const Self& me, const Mastership& my);

}  // namespace assent::core
