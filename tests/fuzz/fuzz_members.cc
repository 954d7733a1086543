// Fuzzes the service for members and acknowledgements with arbitrary requests and updates from
// clients, and arbitrary reports from other nodes. Every proposed table must be valid, because no
// node could decode its entry otherwise.
#include "consensus/core/assert.h"
#include "daemon/group/members/member_service.h"
#include "input.h"
#include "tests/unit/daemon/group/fake_environment.h"

namespace {

using namespace assent;

class MemberHarness : public test::FakeEnvironment, public test::NullDriver {
  public:
    MemberHarness() {
        for (uint32_t node : {1, 2, 3}) voters.voters.emplace_back().node = NodeId(node);
        master_node = self;
        availability_now.can_write = true;
        append(test::other_at(1));
    }

    // Performs one event that the input selects.
    void step(fuzz::Input& input) {
        const uint8_t selector = input.byte();
        const uint64_t session = 1 + selector / 8 % 3;
        const std::string bytes(selector % 8 < 3 ? input.piece() : "");
        pb::Request request;
        pb::MemberUpdate update;
        pb::Forwarded forwarded;
        switch (selector % 8) {
            case 0:
                if (request.ParseFromString(bytes)) service_.handle_request(session, request);
                break;
            case 1:
                if (update.ParseFromString(bytes)) service_.handle_update(session, update);
                break;
            case 2:
                if (forwarded.ParseFromString(bytes))
                    service_.handle_forwarded(NodeId(2), forwarded);
                break;
            case 3: service_.handle_session_closed(session); break;
            case 4: append(test::write_at(ledger.size() + 1)); break;
            case 5:
                master_node = NodeId(uint32_t(session));
                service_.handle_master_change();
                break;
            default: now_us += 100'000; service_.tick();
        }
        service_.flush(Index(ledger.size() + 1));
        finish_reads();
        confirm_proposals();
    }

  private:
    void append(EntryPtr entry) {
        ledger.push_back(std::move(entry));
        decide(ledger.size());
    }

    void confirm_proposals() {
        for (const Event& posted : std::exchange(events, {})) {
            const auto& proposal = std::get<event::ProposeMembers>(posted);
            pb::MemberTable table;
            ASSENT_ASSERT(table.ParseFromString(proposal.data));
            ASSENT_ASSERT(wire::is_valid_table(table, proposal.index.value));
            const auto entry =
                std::make_shared<Entry>(*test::other_at(proposal.index.value, EntryKind::members));
            entry->data = proposal.data;
            entry->stamp.emplace();
            append(entry);
            service_.handle_decided(*entry);
        }
    }

    static MemberService::Options make_options() {
        MemberService::Options options;
        options.name = "bus";
        options.node = NodeId(1);
        options.backlog_limit_bytes = 0;
        options.redact = [](std::string_view) { return std::nullopt; };
        options.has_pending_writes = [](uint64_t) { return false; };
        options.explain_outage = [] { return std::string(); };
        options.counts_subscribers = true;
        return options;
    }

    MemberService service_{make_options(), nullptr, cache(2'000), *this, *this, ports()};
};

// Reads `stream` as the events of a backup.
void read_restored_events(const std::string& stream) {
    pb::MemberTable table;
    table.mutable_restored()->set_index(100);
    table.mutable_restored()->set_bytes(stream.size());
    table.mutable_restored()->set_piece(stream);
    Entry entry = *test::other_at(101, EntryKind::members);
    entry.data = table.SerializeAsString();
    RestoredEvents events(table.restored());
    events.add(entry);
    while (const auto* event = events.take()) ASSENT_ASSERT(event->index() <= 100);
    ASSENT_ASSERT(events.is_complete() != events.is_broken());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    read_restored_events(std::string(data, data + size));
    MemberHarness harness;
    for (fuzz::Input input(data, size); !input.empty();) harness.step(input);
    return 0;
}
