#include "client/services/local_settings.h"

#include <thread>

#include "client/libassent/client.h"
#include "common/base/service_manager.h"
#include "common/settings/document.h"
#include "common/settings/keys.h"

namespace assent::lib {

Result<pb::LocalSettings> fetch_local_settings(const std::string& socket) {
    lib::Reactor reactor;
    lib::Client client(reactor, {socket, "", program_invocation_short_name, {}, ""});
    pb::Request request;
    request.mutable_settings();
    const pb::Reply reply = client.call(request, lib::Clock::now() + std::chrono::seconds(1));
    if (reply.code() != pb::DONE) return Error{reply.reason()};
    pb::LocalSettings local;
    if (!local.ParseFromString(reply.result())) return Error{"assentd has sent a malformed reply"};
    return local;
}

Section wait_for_program_settings(const Section& file, const std::string& socket,
                                  const std::function<void(const std::string&)>& report_delay) {
    for (std::string reported;; std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
        notify_service_manager("WATCHDOG=1");
        const Result<pb::LocalSettings> local = fetch_local_settings(socket);
        if (local && !local->is_provisional()) {
            Section values = settings::select_host_settings(file);
            values.merge(settings::get_values(local->settings()));
            return values;
        }
        const std::string delay = local ? "this node has not received them yet" : local.error();
        if (std::exchange(reported, delay) != delay)
            report_delay("waiting for the cluster's settings: " + delay);
    }
}

}  // namespace assent::lib
