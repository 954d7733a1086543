// Lets the applications of the tests handle one write at a time.
#pragma once

#include <vector>

#include "proto/client.pb.h"

namespace assent::test {

// Splits a Prepare or Confirm message into equivalent runs of one write. Returns any other message
// unchanged.
inline std::vector<pb::ToApplication> split_run(const pb::ToApplication& message) {
    if (!message.has_prepare() && !message.has_confirm()) return {message};
    std::vector<pb::ToApplication> parts;
    pb::ToApplication::Prepare prepare = message.prepare();
    for (const pb::ToApplication::Write& write : message.prepare().writes()) {
        prepare.clear_writes();
        *prepare.add_writes() = write;
        *parts.emplace_back().mutable_prepare() = prepare;
        prepare.set_index(prepare.index() + 1);
        prepare.set_prepare_token(prepare.prepare_token() + 1);
    }
    pb::ToApplication::Confirm confirm = message.confirm();
    for (int i = -int(confirm.prepared_count()); i < message.confirm().writes_size(); ++i) {
        confirm.clear_writes();
        confirm.set_prepared_count(i < 0);
        if (i >= 0) *confirm.add_writes() = message.confirm().writes(i);
        *parts.emplace_back().mutable_confirm() = confirm;
        confirm.set_index(confirm.index() + 1);
        confirm.set_fencing_number(confirm.fencing_number() + 1);
        confirm.clear_history_high();
        confirm.clear_history_low();
    }
    return parts;
}

// Adds a result for the write at the applied index of `message`, and returns that result.
inline pb::FromApplication::Applied::Result& add_result(pb::FromApplication& message) {
    pb::FromApplication::Applied::Result& result = *message.mutable_applied()->add_results();
    result.set_index(message.applied().index());
    return result;
}

}  // namespace assent::test
