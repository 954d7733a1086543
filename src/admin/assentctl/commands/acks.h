// The option --acks of the commands that write. See assent_write_acked(3).
#pragma once

#include "admin/assentctl/output/output.h"

namespace assent::ctl {

class AckOption {
  public:
    // `scope` is the default, which is "none" or "majority".
    void declare(Arguments& arguments, const char* scope = "none");

    // Sends a write and waits for the acknowledgements. The reply describes only the write.
    // Throws Failure before it sends the write if a node is unknown.
    pb::Reply send(Context& context, pb::Request request);
    pb::Reply send_write(Context& context, std::string data,
                         pb::Request::Format format = pb::Request::KEY_VALUE);

    // Adds the receipts of the last write to its output. If an acknowledgement is missing, an
    // output without an error gets the exit code 113.
    Output add_receipts(Output output) const;
    // Returns the receipts as a JSON array, or null if there was no wait.
    Json format_receipts() const;

  private:
    void parse(const std::string& text);

    std::optional<pb::AckRequest> terms_;
    // The names or IDs for the scope NODES.
    std::vector<std::string> nodes_;
    // The receipts, and the code and reason of the wait.
    pb::Reply wait_;
};

// The base of the commands that send one write.
struct WriteCommand : Command {
    AckOption acks;

    virtual Output write(Context& context) = 0;
    bool is_write() const override { return true; }
    Output run(Context& context) override { return acks.add_receipts(write(context)); }
};

}  // namespace assent::ctl
