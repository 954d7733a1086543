// The selection of acknowledgements, which assent.hpp and machine.hpp share.
#ifndef ASSENT_ACKS_HPP
#define ASSENT_ACKS_HPP

#include <assent/assent.h>

#include <vector>

namespace assent {

// The applications for which a write waits, such as {ASSENT_ACKS_NODES, {1, 3}}.
struct Acks {
    assent_ack_scope_t scope = ASSENT_ACKS_MAJORITY;
    std::vector<uint32_t> nodes{};
};

}  // namespace assent

#endif
