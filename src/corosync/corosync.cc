#include "corosync/corosync.h"

#include <algorithm>

#include "common/base/log.h"
#include "corosync/control.h"

namespace assent {

Corosync::Corosync(Loop& loop, CorosyncCallbacks callbacks)
    : loop_(loop), callbacks_(std::move(callbacks)) {
    quorum_ = std::make_shared<Quorum>(loop, callbacks_.on_quorum, [this] { on_handle_failed(); });
    ControlEvents events;
    events.on_cluster = callbacks_.on_cluster;
    events.on_connected = [this] {
        connected_ = true;
        callbacks_.on_connected();
    };
    events.on_unreachable = [this](const std::string& reason) {
        if (callbacks_.on_unreachable) callbacks_.on_unreachable(reason);
    };
    events.on_device = [this](const DeviceSettings& settings,
                              std::shared_ptr<Votequorum> connection) {
        is_device_disabled_ = !settings.is_assent_model;
        set_device(settings, std::move(connection));
    };
    events.on_release = [this] { release_handles(false); };
    events.on_shutdown = callbacks_.on_shutdown;
    control_ = std::make_shared<Control>(loop, std::move(events), quorum_, lifetime_.make_handle());
}

Corosync::~Corosync() { stop(); }

void Corosync::start() { control_->start(); }

void Corosync::stop() {
    if (lifetime_.has_ended()) return;
    lifetime_.end();
    for (auto& group : groups_) group->release(false);
    quorum_->release();
    const bool device_stopped = !device_ || device_->stop(std::chrono::seconds(1));
    if (!control_->stop(std::chrono::seconds(1)) || !device_stopped)
        ASSENT_WARNING(
            "corosync is not responding; exiting without closing the connection cleanly");
}

Cpg& Corosync::join(const std::string& group, CpgCallbacks callbacks) {
    groups_.push_back(
        std::make_shared<Cpg>(loop_, group, std::move(callbacks), [this] { on_handle_failed(); }));
    control_->add_group(groups_.back());
    return *groups_.back();
}

void Corosync::leave(Cpg& group) {
    const auto found = std::find_if(groups_.begin(), groups_.end(),
                                    [&group](const auto& other) { return other.get() == &group; });
    group.release_permanently();
    control_->remove_group(*found);
    groups_.erase(found);
}

void Corosync::publish(StatusKeys keys) { control_->publish(std::move(keys)); }

void Corosync::vote(RingId ring, DeviceVote vote) {
    if (device_) device_->vote(ring, vote);
}

void Corosync::set_device(const DeviceSettings& settings, std::shared_ptr<Votequorum> connection) {
    if (!device_) {
        if (!settings.is_assent_model) return;
        device_ = std::make_shared<QuorumDevice>(
            loop_,
            [this](const DeviceState& state) {
                if (callbacks_.on_device) callbacks_.on_device(state);
            },
            [this] { on_handle_failed(); }, lifetime_.make_handle());
        device_->start();
    }
    device_->configure(settings);
    device_->adopt(std::move(connection));
}

// The handles are released at the end of the batch, because the failure may have been detected
// inside a send(), whose caller does not expect callbacks.
void Corosync::on_handle_failed() {
    loop_.defer(lifetime_.wrap([this] { release_handles(true); }));
}

// Releases all of the loop's handles and reports the disconnection. `notify_control_thread` is true
// if the loop detected the failure, in which case the control thread does not know about it yet.
void Corosync::release_handles(bool notify_control_thread) {
    if (lifetime_.has_ended()) return;
    if (notify_control_thread) control_->on_handle_failed();
    for (size_t i = 0; i < groups_.size(); ++i) groups_[i]->release(true);
    quorum_->release();
    if (device_) device_->release();
    if (!connected_) return;
    connected_ = false;
    callbacks_.on_quorum(false, RingId{});
    if (!lifetime_.has_ended()) callbacks_.on_lost();
}

}  // namespace assent
