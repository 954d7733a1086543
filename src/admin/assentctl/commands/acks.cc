#include "admin/assentctl/commands/acks.h"

#include <fmt/format.h>

#include <sstream>

namespace assent::ctl {

void AckOption::declare(Arguments& arguments, const char* scope) {
    parse(scope);
    arguments.add("--acks WHO",
                  fmt::format("wait until these applications have processed the write: majority, "
                              "local, all, nodes such as alpha,beta, or none (default: {})",
                              scope),
                  [this](const std::string& text) { parse(text); });
}

void AckOption::parse(const std::string& text) {
    if (text == "none") return terms_.reset();
    terms_.emplace().set_scope(text == "majority" ? pb::AckRequest::MAJORITY
                               : text == "local"  ? pb::AckRequest::LOCAL
                               : text == "all"    ? pb::AckRequest::ALL
                                                  : pb::AckRequest::NODES);
    if (terms_->scope() != pb::AckRequest::NODES) return;
    std::istringstream items(text + ",");
    for (std::string item; std::getline(items, item, ',');) {
        if (!Arguments::can_name_node(item) || nodes_.size() == 255)
            Arguments::reject_value(text,
                                    "majority, local, all, none, or nodes such as alpha,beta");
        nodes_.push_back(item);
    }
}

pb::Reply AckOption::send(Context& context, pb::Request request) {
    if (terms_ && request.has_write()) {
        *request.mutable_awaited_acks() = *terms_;
        for (const std::string& node : nodes_)
            request.mutable_awaited_acks()->add_nodes(context.resolve_node(node));
    }
    pb::Reply reply = context.send(std::move(request));
    wait_.Clear();
    wait_.mutable_receipts()->Swap(reply.mutable_receipts());
    for (pb::Receipt& receipt : *wait_.mutable_receipts()) {
        if (receipt.has_same_result()) receipt.set_result(reply.result());
    }
    if (reply.code() != pb::NOT_ACKNOWLEDGED) return reply;
    wait_.set_code(reply.code());
    wait_.set_cause(reply.cause());
    wait_.mutable_reason()->swap(*reply.mutable_reason());
    reply.set_code(pb::DONE);
    return reply;
}

pb::Reply AckOption::send_write(Context& context, std::string data, pb::Request::Format format) {
    pb::Request request = lib::make_write_request(std::move(data));
    request.set_format(format);
    return send(context, std::move(request));
}

Json AckOption::format_receipts() const {
    if (!terms_ && wait_.code() == pb::DONE) return {};
    Json receipts = Json::array();
    for (const pb::Receipt& receipt : wait_.receipts()) {
        Json& json = receipts.emplace_back(Json{{"node", receipt.node()},
                                                {"pid", number_or_null(receipt.pid())},
                                                {"name", receipt.name()},
                                                {"acknowledged", !receipt.is_missing()}});
        const bool has_result = !receipt.is_missing() && !receipt.no_result();
        add_bytes(json, "result", has_result ? std::optional(receipt.result()) : std::nullopt);
    }
    return receipts;
}

Output AckOption::add_receipts(Output output) const {
    if (!terms_ && wait_.code() == pb::DONE) return output;
    if (!output.json.is_null()) output.json["receipts"] = format_receipts();
    if (wait_.code() == pb::DONE || output.error) return output;
    output.code = ExitCode::not_acknowledged;
    output.error = CommandError{wait_.reason()};
    output.error->has_heading = false;
    output.error->cause = wait_.cause();
    if (wait_.cause() == ASSENT_CAUSE_RESULTS_DIFFER)
        output.error->advice = "Do not repeat the write. Run 'assentctl check'";
    else if (!wait_.receipts().empty())
        output.error->advice =
            "Do not repeat the write, because a missing application may still process it";
    return output;
}

}  // namespace assent::ctl
