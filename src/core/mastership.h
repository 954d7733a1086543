// R2: what a master looks at again and again, and why it steps down.
#pragma once

#include "core/self.h"

namespace assent::core {

void on(Self& me, Mastership& my, const event::Tick&);

}  // namespace assent::core
