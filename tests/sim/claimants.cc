#include "claimants.h"

#include "consensus/core/text.h"

namespace assent::sim {
namespace {

using HolderStage = lib::Holder::Stage;

constexpr int64_t kReplyTimeoutUs = 1'500'000;

bool outlives_process(const pb::KvOpen& terms) {
    return terms.ends_with() == pb::KV_HOST || terms.ends_with() == pb::KV_BOOT;
}

}  // namespace

void Claimants::start() {
    for (size_t i = 0; i < claimants_.size(); ++i) step(i);
}

void Claimants::stop() {
    stopped_ = true;
    for (Claimant& claimant : claimants_) {
        if (claimant.holder) stop_claimant(claimant, false);
    }
    for (const uint64_t secret : persistent_secrets_) release(secret, true);
}

void Claimants::note_cluster_restore() {
    for (const auto& [grant, secret] : numbers_)
        greatest_before_restore_ = std::max(greatest_before_restore_, grant.second);
}

bool Claimants::has_holder() const {
    return std::ranges::any_of(claimants_,
                               [this](const auto& one) { return relies_on_claim(one); });
}

bool Claimants::all_ended() {
    const Node* master = world_.master();
    return claimants_.empty() || (master && !master->app().has_claims());
}

int64_t Claimants::clock_us(const Claimant& claimant) const {
    return world_.node(claimant.host).clock().including_suspend_us();
}

void Claimants::step(size_t claimant_index) {
    if (stopped_ || world_.is_over()) return;
    world_.schedule().after(world_.random().between(5'000, 60'000),
                            [this, claimant_index] { step(claimant_index); });
    Claimant& claimant = claimants_[claimant_index];
    Random& random = world_.random();
    const int64_t now = world_.schedule().now();
    if (!claimant.holder) return start_claimant(claimant);
    if (claimant.boot != world_.node(claimant.host).boot().id)
        return stop_claimant(claimant, false);
    if (world_.node(claimant.host).is_paused() || now < claimant.stopped_until_us) return;
    if (claimant.holder->stage(clock_us(claimant)) == HolderStage::ended)
        return stop_claimant(claimant, false);
    if (now >= claimant.ends_us)
        return stop_claimant(claimant, claimant.outlived || random.one_in(2));
    if (claimant.outlived) return;
    if (claimant.was_held && outlives_process(claimant.holder->terms()) && random.one_in(4)) {
        claimant.outlived = true;
        disconnect(claimant);
        return world_.node(claimant.host).end_process(claimant.pid);
    }
    if (random.one_in(40))
        claimant.stopped_until_us =
            now + random.between(0, 2'000) * claimant.holder->terms().ttl_ms();
    if (claimant.write && now - claimant.sent_us > kReplyTimeoutUs) disconnect(claimant);
    send_due_requests(claimant_index);
}

void Claimants::start_claimant(Claimant& claimant) {
    Random& random = world_.random();
    const NodeId host = world_.any_node();
    if (!world_.node(host).is_running() || world_.node(host).is_abandoned()) return;
    claimant = Claimant();
    claimant.host = host;
    claimant.number_before_restore = greatest_before_restore_;
    claimant.boot = world_.node(host).boot().id;
    claimant.pid = ++pids_;
    claimant.ends_us = world_.schedule().now() + random.between(0, 8'000'000);
    pb::KvOpen terms;
    terms.set_secret(random.next() | 1);
    terms.set_lock(random.one_in(4) ? "other" : "one");
    terms.set_ttl_ms(uint32_t(random.between(1'000, 2'000)));
    // A claim that outlives its process makes a restore wait for the operator.
    const bool may_outlive_process = random.one_in(expects_restores_ ? 5 : 2);
    terms.set_ends_with(pb::KvEndsWith(random.below(may_outlive_process ? 4 : 2)));
    terms.set_no_wait(random.one_in(8));
    terms.mutable_owner()->set_node(host.value);
    terms.mutable_owner()->set_boot(claimant.boot);
    terms.mutable_owner()->set_pid(claimant.pid);
    if (outlives_process(terms)) persistent_secrets_.insert(terms.secret());
    claimant.holder.emplace(terms);
}

// Connects a claimant, usually to the daemon on its own host.
bool Claimants::connect(size_t claimant_index) {
    Claimant& claimant = claimants_[claimant_index];
    if (claimant.session) return true;
    const NodeId node = world_.random().one_in(4) ? world_.any_node() : claimant.host;
    if (world_.node(node).is_abandoned()) return false;
    Sessions::Callbacks callbacks;
    callbacks.reply = [this, claimant_index](const pb::Reply& reply) {
        handle_reply(claimant_index, reply);
    };
    callbacks.lost = [this, claimant_index] { disconnect(claimants_[claimant_index]); };
    claimant.session = sessions_.open(node, std::move(callbacks));
    if (claimant.session && expects_restores_) claimant.holder->note_new_session();
    return claimant.session != 0;
}

// A request that was in flight may still take effect much later, so its outcome is unknown.
void Claimants::disconnect(Claimant& claimant) {
    sessions_.drop(std::exchange(claimant.session, 0));
    pb::Reply unknown;
    unknown.set_code(pb::UNKNOWN);
    if (std::exchange(claimant.write, 0))
        claimant.holder->handle_write_reply(unknown, clock_us(claimant));
    if (std::exchange(claimant.wait, 0))
        claimant.holder->handle_wait_reply(unknown, clock_us(claimant));
}

pb::Request Claimants::make_write(NodeId at, std::string data) {
    pb::Request request;
    request.set_id(++requests_);
    if (world_.node(at).is_running())
        request.mutable_client()->set_creation_index(
            world_.node(at).replica().highest_known_confirmed().value);
    request.mutable_client()->set_random(world_.random().next() | 1);
    request.set_sequence(1);
    request.set_first_unanswered(1);
    request.mutable_write()->set_data(std::move(data));
    return request;
}

void Claimants::send_due_requests(size_t claimant_index) {
    if (!connect(claimant_index)) return;
    Claimant& claimant = claimants_[claimant_index];
    if (std::optional<std::string> data = claimant.holder->take_due_write(clock_us(claimant), 0)) {
        const pb::Request request =
            make_write(sessions_.node_of(claimant.session), std::move(*data));
        claimant.write = request.id();
        claimant.sent_us = world_.schedule().now();
        claimant.frozen_at_write_us = world_.node(claimant.host).frozen_us();
        sessions_.send_request(claimant.session, request);
    }
    if (const uint64_t lease = claimant.holder->take_due_wait(clock_us(claimant))) {
        pb::Request request;
        request.set_id(claimant.wait = ++requests_);
        request.mutable_lock_wait()->set_lease_id(lease);
        sessions_.send_request(claimant.session, request);
    }
}

void Claimants::handle_reply(size_t claimant_index, const pb::Reply& reply) {
    Claimant& claimant = claimants_[claimant_index];
    if (claimant.boot != world_.node(claimant.host).boot().id) return;
    if (reply.id() == claimant.write) {
        claimant.write = 0;
        const int64_t before_us = claimant.holder->good_until_us();
        claimant.holder->handle_write_reply(reply, clock_us(claimant));
        if (claimant.holder->good_until_us() != before_us)
            claimant.frozen_at_promise_us = claimant.frozen_at_write_us;
    } else if (reply.id() == claimant.wait) {
        claimant.wait = 0;
        claimant.holder->handle_wait_reply(reply, clock_us(claimant));
    }
    check(claimant);
}

void Claimants::stop_claimant(Claimant& claimant, bool releases_claim) {
    const pb::KvOpen terms = claimant.holder->terms();
    const bool rebooted = claimant.boot != world_.node(claimant.host).boot().id;
    disconnect(claimant);
    claimant.holder.reset();
    if (!rebooted) world_.node(claimant.host).end_process(claimant.pid);
    // After a reboot, the daemon on that host ends the lease.
    if (releases_claim || (outlives_process(terms) && !rebooted))
        release(terms.secret(), outlives_process(terms));
}

void Claimants::release(uint64_t secret, bool until_done) {
    if (world_.is_over()) return;
    const NodeId node = world_.any_node();
    const auto done = std::make_shared<bool>(false);
    Sessions::Callbacks callbacks;
    callbacks.reply = [done](const pb::Reply& reply) { *done = reply.code() == pb::DONE; };
    callbacks.lost = [] {};
    const uint64_t session =
        world_.node(node).is_abandoned() ? 0 : sessions_.open(node, std::move(callbacks));
    if (session)
        sessions_.send_request(session,
                               make_write(node, lib::Holder::make_release_write(secret, 0)));
    world_.schedule().after(session ? kReplyTimeoutUs : 100'000,
                            [this, session, secret, done, until_done] {
                                sessions_.drop(session);
                                if (until_done && !*done) release(secret, true);
                            });
}

// Returns whether the claimant may assume that it holds its claim. A claimant whose clocks were
// frozen is exempt, because only the fencing number protects against that. A boot lease does not
// depend on clocks.
bool Claimants::relies_on_claim(const Claimant& claimant) const {
    if (!claimant.holder || claimant.boot != world_.node(claimant.host).boot().id) return false;
    if (claimant.was_held && claimant.holder->terms().ends_with() == pb::KV_BOOT) return true;
    return claimant.holder->stage(clock_us(claimant)) == HolderStage::held &&
           claimant.frozen_at_promise_us == world_.node(claimant.host).frozen_us();
}

void Claimants::fail(const std::string& violation) {
    if (expects_restores_)
        world_.fail_divergence(violation);
    else
        world_.require(violation);
}

// Called after each reply, because only a reply can make a claimant start to rely on a claim.
void Claimants::check(Claimant& claimant) {
    if (claimant.holder->stage(clock_us(claimant)) != HolderStage::held) return;
    claimant.was_held = true;
    const std::string& name = claimant.holder->terms().lock();
    const uint64_t number = claimant.holder->fencing_number(),
                   secret = claimant.holder->terms().secret();
    const std::string subject = fmt::format("the claim {} with number {}", name, number);
    if (number <= claimant.number_before_restore)
        world_.fail_divergence(
            fmt::format("I10: {} is granted after a restore, although {} was granted before it",
                        subject, claimant.number_before_restore));
    if (numbers_.emplace(std::pair(name, number), secret).first->second != secret)
        fail("I10: " + subject + " was already granted to a different lease");
    if (!relies_on_claim(claimant)) return;
    if (number < highest_numbers_[name])
        fail(fmt::format("I10: {} is held after the higher number {}", subject,
                         highest_numbers_[name]));
    highest_numbers_[name] = number;
    for (const Claimant& other : claimants_) {
        if (&other != &claimant && relies_on_claim(other) && other.holder->terms().lock() == name)
            fail(fmt::format("I10: {} is held at the same time as number {}", subject,
                             other.holder->fencing_number()));
    }
}

}  // namespace assent::sim
