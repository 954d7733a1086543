// R1: votes are asked for, counted and given.
#pragma once

#include "core/self.h"

namespace assent::core {

void count_votes(Self& me, Candidacy& mine);
void consider_refusals(Self& me);
void on(Self& me, const Header& h, const Vote& v);
void on(Self& me, const Header& h, VoteRequest& request);
void retry_vote_requests(Self& me);
void give_up_candidacy(Self& me, const Cause& why);

}  // namespace assent::core
