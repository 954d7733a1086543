"""Faults that the nemesis injects into a cluster.

Each fault has a `begin` and an `end` action. It lists the resources that it needs exclusively, so
that concurrent faults do not interfere. All randomness comes from the schedule's generator.
"""

import contextlib
import os
import random
import resource
import shutil
import signal
import socket
import time

from . import arbiter_faults, small_disk
from . import shim as disk
from .context import ALL_RESOURCES, Fault, resources_of, describe_nodes, network, choose_nodes
from .wait import wait_for


# Process faults
def kill(rng, size):
    """Kills processes with SIGKILL and restarts them later. Unsynced writes may be discarded."""
    nodes = choose_nodes(rng, size)
    kinds = rng.choices((("assentd",), ("corosync",), ("corosync", "assentd")), (60, 20, 20))[0]
    drop_unsynced = "assentd" in kinds and rng.random() < 0.6
    fault_rng = random.Random(rng.random())

    def begin(context):
        for node in nodes:
            for kind in kinds:
                context.kill(node, kind)
        if drop_unsynced:
            for node in nodes:
                context.roll_back(node, fault_rng)

    def end(context):
        for node in nodes:
            for kind in kinds:
                context.start(node, kind)

    # Discarding unsynced writes reserves the disk, so that no other disk fault runs at the same
    # time.
    resources = resources_of(nodes, kinds + (("disk",) if drop_unsynced else ()))
    return Fault(
        0,
        rng.choice((0, rng.uniform(0, 8))),
        f"kill -9 {' and '.join(kinds)} of {describe_nodes(nodes)}"
        + (", unsynced tail dropped" if drop_unsynced else ""),
        resources,
        begin,
        end,
    )


def pause(rng, size):
    nodes = choose_nodes(rng, size)
    kinds = rng.choices((("assentd",), ("corosync",), ("corosync", "assentd")), (50, 25, 25))[0]
    stopped = []

    def begin(context):
        for node in nodes:
            for kind in kinds:
                process = context.process(node, kind)
                if process.alive:
                    process.signal(signal.SIGSTOP)
                    stopped.append(process)

    def end(_):
        for process in stopped:
            if process.alive:
                process.resume()

    return Fault(
        0,
        rng.choice((rng.uniform(0.05, 1), rng.uniform(1, 8))),
        f"SIGSTOP {' and '.join(kinds)} of {describe_nodes(nodes)}",
        resources_of(nodes, kinds),
        begin,
        end,
    )


def rolling_restart(_, size):
    """Gracefully restarts assentd on each node in turn, and then both assentd and corosync."""

    def begin(context):
        for kinds in (("assentd",), ("assentd", "corosync")):
            for node in range(1, size + 1):
                for kind in kinds:
                    process = context.process(node, kind)
                    context.down.add(process)
                    wait_for(
                        lambda process=process: not process.alive
                        or process.has_handler(signal.SIGTERM),
                        60,
                        f"{process.name} to be ready for SIGTERM",
                    )
                    code = process.stop(limit=60)
                    if code != 0:
                        raise AssertionError(
                            f"{process.name} exited with code {code} after SIGTERM"
                        )
                for kind in reversed(kinds):
                    context.start(node, kind)

    return Fault(0, 0, "rolling restart of all daemons", frozenset({ALL_RESOURCES}), begin)


# Operator errors
CONFIG_MISTAKES = {
    "a key that does not exist": ("assent.conf", "assent {\n", "assent {\n    no_such_key: on\n"),
    "a value out of range": ("assent.conf", "assent {\n", "assent {\n    port: 70000\n"),
    "another address": ("corosync.conf", "ring0_addr: 10.77.0.1\n", "ring0_addr: 10.77.0.101\n"),
    "a broken file": ("corosync.conf", "totem {\n", "totem {{\n"),
}


def bad_reload(rng, size):
    """Reloads a configuration file with a mistake on some nodes, and later the corrected file.

    No daemon may start during the fault, because it would reject the invalid file. Disk faults are
    excluded too, because a full disk can delay the start of a daemon.
    """
    mistake = rng.choice(sorted(CONFIG_MISTAKES))
    file, old, new = CONFIG_MISTAKES[mistake]
    nodes = choose_nodes(rng, size)

    def reload_daemon(host):
        if host.daemon.alive:
            host.daemon.signal(signal.SIGHUP)

    def begin(context):
        # A daemon that has just been started may not have read the file yet.
        for host in context.cluster:
            wait_for(
                lambda host=host: not host.daemon.alive or host.status(),
                60,
                f"node {host.node}'s daemon to respond",
            )
        for host in (context.cluster[node] for node in nodes):
            if file == "assent.conf":
                host.write_assent_conf(host.read_assent_conf().replace(old, new, 1))
                reload_daemon(host)
            else:
                assert old in host.read_conf()
                host.write_conf(host.read_conf().replace(old, new, 1))
        # corosync may refuse to reload the invalid file.
        context.cluster[nodes[0]].run("corosync-cfgtool", "-R", timeout=60, check=False)

    def end(context):
        context.cluster.write_conf()
        context.heal_network()
        # Reload on every host, because the ring may still be partitioned.
        for host in context.cluster:
            wait_for(
                lambda host=host: not host.request_reload(),
                60,
                f"node {host.node}'s corosync to reload the corrected file",
            )
            if file == "assent.conf":
                host.write_assent_conf(host.read_assent_conf().replace(new, old, 1))
                reload_daemon(host)

    return Fault(
        0,
        rng.uniform(0.5, 8),
        f"reload with {mistake} in {file} of {describe_nodes(nodes)}",
        resources_of(range(1, size + 1), ("assentd", "corosync", "connections", "disk")),
        begin,
        end,
    )


def idle_connections(rng, size):
    """Opens more idle connections than assentd accepts, and lowers its file descriptor limit."""
    node, count, free_descriptors = rng.randrange(1, size + 1), 1500, rng.randrange(0, 30)
    connections, before = [], {}

    def begin(context):
        pid = context.cluster[node].daemon.pid
        # A daemon that is still starting may exit if it runs out of file descriptors.
        if context.cluster[node].status() is None:
            return
        try:
            before[pid] = resource.prlimit(pid, resource.RLIMIT_NOFILE)
            resource.prlimit(
                pid,
                resource.RLIMIT_NOFILE,
                (len(os.listdir(f"/proc/{pid}/fd")) + free_descriptors, before[pid][1]),
            )
        except OSError:  # The daemon has just exited.
            before.clear()
        for _ in range(count):
            connection = socket.socket(socket.AF_UNIX)
            connection.setblocking(False)
            try:
                connection.connect(context.cluster[node].unix_socket)
            except OSError:  # The backlog is full or the daemon is down.
                connection.close()
                continue
            connections.append(connection)

    def end(_):
        while connections:
            connections.pop().close()
        for pid, limits in before.items():
            with contextlib.suppress(OSError):
                resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)

    return Fault(
        0,
        rng.uniform(1, 8),
        f"{count} idle connections to node {node}, with {free_descriptors} free descriptors",
        resources_of([node], ("connections",)),
        begin,
        end,
    )


# Network faults
def partition(rng, size):
    nodes = list(range(1, size + 1))
    side = sorted(rng.sample(nodes, rng.randrange(1, size)))
    other_side = [node for node in nodes if node not in side]
    traffic = rng.choices(("all", "corosync", "side"), (60, 20, 20))[0]
    direction = rng.choices(("both", "out"), (65, 35))[0]
    rules = [(a, b, {"filter": traffic, "drop": 1}) for a in side for b in other_side]
    if direction == "both":
        rules += [(b, a, settings) for a, b, settings in rules]
    return network(
        rules,
        f"cut {describe_nodes(side)} from {describe_nodes(other_side)}, packets: {traffic}, "
        + ("both ways" if direction == "both" else f"only those from {describe_nodes(side)}"),
        rng.uniform(0.5, 12),
    )


def one_link(rng, size):
    source, target = rng.sample(range(1, size + 1), 2)
    both = rng.random() < 0.5
    rules = [(source, target, {"filter": "side", "drop": 1})] + (
        [(target, source, {"filter": "side", "drop": 1})] if both else []
    )
    return network(
        rules,
        f"peer connection cut from node {source} to node {target}" + (" and back" if both else ""),
        rng.uniform(1, 12),
    )


def blocked_port(rng, size):
    """Simulates a firewall that allows corosync but blocks assentd, on one host or on all."""
    nodes = list(range(1, size + 1))
    closed = rng.choice((nodes, [rng.choice(nodes)]))
    rules = [
        (other, node, {"filter": "side", "drop": 1})
        for node in closed
        for other in nodes
        if other != node
    ]
    return network(
        rules, f"peer connection's port closed on {describe_nodes(closed)}", rng.uniform(2, 12)
    )


def bad_packets(rng, size):
    settings = {"filter": rng.choice(("all", "all", "corosync", "side"))}
    for name, maximum in rng.sample(
        (("drop", 0.15), ("duplicate", 0.3), ("corrupt", 0.1), ("delay", 40), ("jitter", 60)),
        rng.choice((1, 1, 2, 3)),
    ):
        settings[name] = round(rng.uniform(0.05, 1) * maximum, 3)
    node = rng.choice([0] + list(range(1, size + 1)))
    rules = [(node, 0, settings)] if rng.random() < 0.5 or node == 0 else [(0, node, settings)]
    where = "everywhere" if node == 0 else f"{'from' if rules[0][0] else 'to'} node {node}"
    return network(
        rules,
        f"bad packets {where}: " + " ".join(f"{k}={v}" for k, v in settings.items()),
        rng.uniform(1, 12),
    )


# Disk faults
def slow_sync(rng, size):
    nodes, delay = choose_nodes(rng, size), rng.uniform(0.01, 0.5)
    return Fault(
        0,
        rng.uniform(1, 8),
        f"each sync takes {delay * 1000:.0f} ms longer on {describe_nodes(nodes)}",
        resources_of(nodes, ("delay",)),
        lambda context: [context.shims[node].sync_delay(delay) for node in nodes],
        lambda context: [context.shims[node].sync_delay(0) for node in nodes],
    )


def broken_disk(rng, text, resources, get_node, break_disk, repair_disk):
    """Returns a disk fault during which assentd on node `where(context)` is allowed to exit.

    If the daemon has exited when the fault ends, its unsynced writes are rolled back and it is
    restarted.
    """
    fault_rng = random.Random(rng.random())

    def begin(context):
        context.bad_disk.add(get_node(context))
        break_disk(context)

    def end(context):
        repair_disk(context)
        node = get_node(context)
        process = context.process(node, "assentd")
        if not process.alive:
            context.log(f"{process.name} exited with code {process.exit_code}")
            context.roll_back(node, fault_rng)
            context.start(node, "assentd")
        context.bad_disk.discard(node)

    return Fault(0, rng.uniform(0.5, 6), text, resources, begin, end)


def failing_sync(rng, size):
    node = rng.randrange(1, size + 1)
    return broken_disk(
        rng,
        f"node {node}: syncs fail",
        resources_of([node], ("assentd", "disk")),
        lambda context: node,
        lambda context: context.shims[node].sync(disk.SYNC_FAILS),
        lambda context: context.shims[node].sync(disk.SYNC_NORMAL),
    )


def failing_write(rng, size):
    node = rng.randrange(1, size + 1)
    return broken_disk(
        rng,
        f"node {node}: writes fail, no space left",
        resources_of([node], ("assentd", "disk")),
        lambda context: node,
        lambda context: context.shims[node].disk_full(),
        lambda context: context.shims[node].disk_full(False),
    )


def full_disk(rng, size):
    """Fills the disks of some nodes with an unrelated file.

    No daemon may exit, and a daemon that is started during the fault must come up.
    """
    nodes = choose_nodes(rng, size)
    return Fault(
        0,
        rng.uniform(2, 12),
        f"the disk is full on {describe_nodes(nodes)}",
        resources_of(nodes, ("disk",)),
        lambda context: [small_disk.fill(context.cluster[node]) for node in nodes],
        lambda context: [small_disk.empty(context.cluster[node]) for node in nodes],
    )


def lying_sync(rng, size):
    """Makes one node's syncs report success without syncing, and then discards the unsynced data.

    This breaks the guarantee behind the node's acknowledgements, so no other fault may run at the
    same time. The node restarts only after the others have confirmed a write without it.
    """
    node = rng.randrange(1, size + 1)
    others = [other for other in range(1, size + 1) if other != node]
    fault_rng = random.Random(rng.random())

    def begin(context):
        context.cluster.wait_master(deadline=60)
        context.cluster.wait_corosync(deadline=60)
        context.wait_caught_up(node)
        context.shims[node].sync(disk.SYNC_SKIPPED)

    def end(context):
        context.kill(node, "assentd")
        backup = os.path.join(context.cluster.directory, f"kept{node}")
        shutil.copytree(context.ledger(node), backup)
        context.roll_back(node, fault_rng)
        context.shims[node].sync(disk.SYNC_NORMAL)
        moment = time.monotonic()
        context.load.wait_confirmed(moment, others, deadline=60)
        context.start_or_restore_ledger(node, backup)
        context.wait_caught_up(node)

    return Fault(
        0,
        rng.uniform(1, 6),
        f"node {node}: syncs are skipped, then unsynced writes are lost",
        frozenset({ALL_RESOURCES}),
        begin,
        end,
    )


def older_copy(rng, size):
    """Rolls a node's ledger back to its last copy, so that it loses acknowledged entries (R15).

    After the node has detected the rollback, all nodes that have the lost entries are killed. The
    remaining majority must not elect a master.
    """
    node, *others = rng.sample(range(1, size + 1), size)
    absent, up_to_date = sorted(others[: size // 2]), sorted(others[size // 2 :])
    fault_rng = random.Random(rng.random())

    def reason_for_no_master(host):
        status = host.status()
        return status and not status["master"] and status["reason"]

    def begin(context):
        context.cluster.wait_corosync(deadline=60)
        context.cluster.wait_master(deadline=60)
        context.wait_caught_up(node)
        for other in absent:
            context.kill(other, "assentd")
        context.load.wait_confirmed(time.monotonic(), [node] + up_to_date, deadline=60)
        context.kill(node, "assentd")
        context.roll_back(node, fault_rng)
        context.restore_ledger_copy(node)
        # Wait until there is no master, because a master would let the node catch up immediately.
        for other in up_to_date:
            wait_for(
                lambda other=other: reason_for_no_master(context.cluster[other]),
                60,
                f"node {other} to have no master",
            )
        context.start(node, "assentd")
        wait_for(
            lambda: any(
                text in (reason_for_no_master(context.cluster[node]) or "")
                for text in ("rolled back",)
            ),
            60,
            f"node {node} to detect that its ledger was rolled back",
        )
        for other in up_to_date:
            context.kill(other, "assentd")
            context.roll_back(other, fault_rng)
        for other in absent:
            context.start(other, "assentd")

    def end(context):
        for other in up_to_date:
            context.start(other, "assentd")
        context.cluster.wait_master(deadline=60)
        context.wait_caught_up(node)
        context.copy_ledger(node)

    return Fault(
        0,
        rng.uniform(2, 6),
        f"node {node} is rolled back, then kill -9 of the up-to-date {describe_nodes(up_to_date)}",
        frozenset({ALL_RESOURCES}),
        begin,
        end,
    )


def restored(rng, size):
    """Restores a node from a copy that was made while its assentd was running.

    The other nodes keep running and must inform the node of the rollback.
    """
    node = rng.randrange(1, size + 1)

    def begin(context):
        context.cluster.wait_corosync(deadline=60)
        context.cluster.wait_master(deadline=60)
        context.wait_caught_up(node)
        context.copy_ledger(node)

    def end(context):
        context.kill(node, "assentd")
        context.restore_ledger_copy(node)
        context.start(node, "assentd")
        context.wait_caught_up(node)

    return Fault(
        0,
        rng.uniform(1, 8),
        f"node {node} is restored from a copy made now",
        frozenset({ALL_RESOURCES}),
        begin,
        end,
    )


def new_disk(rng, size):
    """Replaces a node's disk with an empty one. The node must become a voter again automatically.

    The fault runs alone, because the cluster might not survive a second failure during that time.
    """
    node = rng.randrange(1, size + 1)

    def begin(context):
        context.cluster.wait_corosync(deadline=60)
        context.cluster.wait_master(deadline=60)
        context.wait_caught_up(node)
        context.kill(node, "assentd")
        shutil.rmtree(context.ledger(node))

    def end(context):
        context.start(node, "assentd")
        context.cluster.wait_voters(deadline=60)
        context.wait_caught_up(node)
        context.copy_ledger(node)

    return Fault(
        0,
        rng.uniform(0.5, 4),
        f"node {node} gets a new disk",
        frozenset({ALL_RESOURCES}),
        begin,
        end,
    )


def nodelist(rng, size):
    """Removes a node from corosync's nodelist and adds it again. The voters must follow.

    No other fault runs at the same time.
    """
    node = rng.randrange(1, size + 1)
    others = [other for other in range(1, size + 1) if other != node]

    def reload(context, nodes):
        context.cluster.write_conf(nodes=nodes)
        context.cluster[others[0]].reload_corosync()

    def begin(context):
        context.cluster.wait_corosync(deadline=60)
        context.cluster.wait_master(deadline=60)
        context.wait_caught_up(node)
        for kind in ("assentd", "corosync"):
            context.kill(node, kind)
        reload(context, others)
        context.cluster.wait_voters(others, deadline=60)

    def end(context):
        reload(context, sorted(others + [node]))
        for kind in ("corosync", "assentd"):
            context.start(node, kind)
        context.cluster.wait_voters(deadline=60)
        context.wait_caught_up(node)

    return Fault(
        0,
        rng.uniform(0.5, 4),
        f"node {node} leaves and rejoins the nodelist",
        frozenset({ALL_RESOURCES}),
        begin,
        end,
    )


# Clock faults
# The maximum clock drift. Two clocks then differ by at most 4 %, and assentd tolerates 5 %.
MAX_DRIFT_PPM = 20_000


def clock_rate(rng, size):
    node, rate = rng.randrange(1, size + 1), rng.randint(-MAX_DRIFT_PPM, MAX_DRIFT_PPM)
    return Fault(
        0,
        rng.uniform(2, 10),
        f"node {node}: the clocks drift by {rate / 1e4:+.2f} %",
        resources_of([node], ("rate",)),
        lambda context: context.shims[node].rate(rate),
        lambda context: context.shims[node].rate(0),
    )


def wall_clock(rng, size):
    node, jump = rng.randrange(1, size + 1), rng.choice((-1, 1)) * 10 ** rng.uniform(0, 7)
    return Fault(
        0,
        rng.uniform(1, 10),
        f"node {node}: the wall clock jumps by {jump:+.0f} s",
        resources_of([node], ("wall",)),
        lambda context: context.shims[node].wall_clock(jump),
        lambda context: context.shims[node].wall_clock(0),
    )


KINDS = {
    "kill": (kill, 20),
    "pause": (pause, 18),
    "partition": (partition, 16),
    "link": (one_link, 8),
    "packets": (bad_packets, 14),
    "slow-sync": (slow_sync, 6),
    "failing-sync": (failing_sync, 5),
    "failing-write": (failing_write, 4),
    "full-disk": (full_disk, 4),
    "lying-sync": (lying_sync, 4),
    "older-copy": (older_copy, 4),
    "restored": (restored, 4),
    "new-disk": (new_disk, 4),
    "reload": (bad_reload, 6),
    "connections": (idle_connections, 4),
    "port": (blocked_port, 6),
    "nodelist": (nodelist, 4),
    "clock-rate": (clock_rate, 5),
    "wall-clock": (wall_clock, 3),
    "rolling-restart": (rolling_restart, 3),
}


# "older-copy" is excluded, because arbiters do not protect against a rollback that no running node
# can detect (R15).
WITH_ARBITERS = {
    kind: fault for kind, fault in KINDS.items() if kind != "older-copy"
} | arbiter_faults.KINDS


def schedule(seed, size, seconds, kinds=None, arbiters=False):
    """Returns a list of (kind, Fault) pairs, sorted by start time.

    The result depends only on the arguments. At most three faults overlap.
    """
    rng = random.Random(f"{seed}/{size}")
    available = WITH_ARBITERS if arbiters else KINDS
    kinds = list(kinds or available)
    weights = [available[kind][1] for kind in kinds]
    planned, at = [], 1.0
    while at < seconds:
        kind = rng.choices(kinds, weights)[0]
        fault = available[kind][0](rng, size)
        fault.at = at
        fault.seconds = min(fault.seconds, max(0.5, seconds - at))
        running = [other for _, other in planned if other.at + other.seconds > at]
        if len(running) < 3 and not any(fault.conflicts(other) for other in running):
            planned.append((kind, fault))
            at += rng.expovariate(1 / 2.5)
        else:
            at += 0.3
    return planned
