// The requests with which a program that lacks the class of a state machine calls its methods, and
// the meaning of their replies. See proto/machine.proto. The module performs no I/O.
#pragma once

#include <assent/machine.h>

#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "machine/schema/schema.h"
#include "proto/client.pb.h"
#include "proto/machine.pb.h"

namespace assent::calls {

struct Outcome {
    assent_call_status_t status = ASSENT_CALL_OK;
    // The exit code of assentctl(8).
    int code = 0;
    std::string message{};
    std::string error_name{};
    // With ASSENT_CALL_OK, the result as JSON text.
    std::string result = "null";
    uint64_t index = 0;
    // The specific cause of the error, or 0. See status::select_cause().
    uint32_t cause = 0;
    // The command did not run. Send it again after the reply to make_resumption_request().
    bool is_paused = false;
    // With ASSENT_CALL_REFUSED, the HTTP status code that the refusal has chosen.
    unsigned refusal_status = schema::kDefaultRefusalStatus;
    // The group has left the method's version. Decode the reply again with a new description.
    bool has_outdated_types = false;
};

Outcome make_failure(assent_call_status_t status, std::string message);
// Returns the outcome of a request that the daemon has not passed to a replica.
Outcome make_not_done(const pb::Reply& reply);
// Returns the name of a status in JSON output.
const char* name_status(assent_call_status_t status);

// A method that clients may call.
struct Method {
    pb::MachineMethod properties;
    // Keeps its schema alive.
    std::shared_ptr<const schema::Method> types;
    // The schema that contains `types`.
    const schema::Schema* schema = nullptr;
    // The version of the application to which `types` belong.
    uint32_t version = 0;

    bool is_query() const { return properties.kind() == ASSENT_METHOD_QUERY; }
};

struct Description {
    std::vector<Method> methods;
    std::shared_ptr<const schema::Schema> schema;
    pb::MachineReplicaInfo replica;

    // Returns null if there is no such method.
    const Method* find_method(std::string_view name) const;
    Outcome explain_unknown_method(std::string_view group, std::string_view name) const;
};

// These functions set the format and a random client ID. They throw Failure if the kernel provides
// no random numbers.
pb::Request make_query_request(pb::MachineQuery query, pb::ReadLevel level);
pb::Request make_write_request(pb::MachineWrite write);
pb::Request make_describe_request(pb::ReadLevel level);
// Returns a read that ends when the commands are no longer paused for a switch of the version.
pb::Request make_resumption_request();
// `level` applies only to a query.
pb::Request make_call_request(pb::MachineCall call, const Method& method, pb::ReadLevel level);
uint64_t generate_id();

std::variant<Description, Outcome> decode_description(const pb::Reply& reply,
                                                      std::string_view group);
Outcome decode_call_reply(const pb::Reply& reply, const Method& method);

// The position of a watch, which is a series of reads. Send each read with the timeout
// machine::kWatchReadTimeoutMs, and only after the previous reply has been consumed.
class WatchCursor {
  public:
    struct Change {
        Outcome outcome;
        // The group was restored, so the outcome may be older than the previous one.
        bool is_restored = false;
        // The watch cannot continue.
        bool is_final = false;
        // The group is unreachable for the reason in `outcome`, so the last result may be stale.
        bool is_contact_lost = false;
        // This is the first result after a loss of contact. It may equal the previous one.
        bool is_contact_regained = false;
    };

    WatchCursor(pb::MachineCall call, Method method);

    pb::Request make_request() const;
    // Returns the request that makes the replica answer the pending read at once.
    pb::Request make_cancel_request() const;
    // Returns nothing if there is no change to report. A failure before the first result is final.
    std::optional<Change> consume_reply(const pb::Reply& reply);

  private:
    // An upgrade can add fields to the result, which cannot be printed without their types. While
    // the types are outdated, the next read requests the description.
    enum class Types { assumed, outdated, refreshed };

    std::optional<Change> consume_failure(const pb::Reply& reply);
    std::optional<Change> consume_result(const pb::Reply& reply);

    Method method_;
    pb::MachineQuery query_;
    Types types_ = Types::assumed;
    std::optional<uint64_t> history_;
    bool is_contact_lost_ = false;
};

}  // namespace assent::calls
