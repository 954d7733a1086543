"""The two ways in which plain CPG loses messages although no application fails.

A host that rejoins while a sender has a large backlog can miss messages. A program that connects
while corosync's send queue is full gets CS_OK for messages that corosync drops.

Each test runs programs on plain CPG next to assent with `replication: cpg`, on the same corosync
with default timers. It repeats the condition until the plain programs have lost messages, and then
checks that every confirmed write is on every node. Because assent avoids a backlogged CPG, each
test has a second phase in which TCP is blocked and assent must use CPG throughout.
"""

import itertools
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.plain_cpg import PlainMember
from assentcluster.replication import block_tcp, count_messages, unblock_tcp
from assentcluster.writer import Load

pytestmark = [pytest.mark.default_timeouts, pytest.mark.manual]

NODES = [1, 2, 3]
# The node with the large backlog. It is also assent's master at the start of each phase.
SENDER = 1
MAX_ATTEMPTS = 10


def limit_bandwidth(host, rate):
    """Makes the host's link slower than its senders, so that corosync's send queue fills up."""
    host.run(
        "tc",
        "qdisc",
        "add",
        "dev",
        "eth0",
        "root",
        "tbf",
        "rate",
        rate,
        "burst",
        "128k",
        "limit",
        "4m",
    )


def count_cpg_gaps(cluster):
    """Returns how often assentd has logged that a CPG message from SENDER was lost."""
    total = 0
    for host in cluster:
        with open(host.daemon.log, errors="replace") as log:
            total += log.read().count(f"gap in the CPG messages: node{SENDER} ")
    return total


def wait_until_writes_use_cpg(cluster):
    """Moves the master to SENDER and waits until it proposes over CPG."""
    sender = cluster[SENDER]
    wait_for(
        lambda: cluster.wait_master() is sender
        or sender.ctl("master", "move", SENDER, timeout=20).rc == 0,
        60,
        f"node {SENDER} to be master",
    )
    before = count_messages(sender, "proposals", "cpg")
    wait_for(lambda: count_messages(sender, "proposals", "cpg") > before, 60, "a proposal over CPG")


def check_no_write_is_lost(rate, provoke_loss):
    """provoke_loss(cluster, members, has_tcp) returns a description of the loss, or None."""
    with Cluster(token=None, replication="cpg") as cluster:
        cluster.start()
        members = {node: PlainMember(cluster, node, f"node{node}") for node in NODES}
        for member in members.values():
            member.wait_view(NODES)
        limit_bandwidth(cluster[SENDER], rate)
        with Load(cluster, clients=6, rate=40, value_bytes=1000) as load:
            for has_tcp in (True, False):
                wait_until_writes_use_cpg(cluster)
                if not has_tcp:
                    block_tcp(cluster)
                began = time.monotonic()
                attempts = (provoke_loss(cluster, members, has_tcp) for _ in range(MAX_ATTEMPTS))
                loss = next(filter(None, attempts), None)
                assert loss, f"the loss did not occur in {MAX_ATTEMPTS} attempts"
                confirmed = sum(write.start > began for write in load.confirmed())
                assert confirmed, "assent confirmed no write while plain CPG lost messages"
                print(
                    f"# {'with' if has_tcp else 'without'} TCP: {loss}; assent confirmed "
                    f"{confirmed} writes meanwhile"
                )
            unblock_tcp(cluster)
            load.wait_confirmed(time.monotonic(), deadline=60)
        print(f"# all {load.check()} confirmed writes are on all nodes")


@pytest.mark.time_limit(600)
def test_no_write_is_lost_when_host_rejoins_during_backlog():
    def provoke_loss(cluster, members, _has_tcp):
        sender, witness, returner = members[SENDER], members[2], members[3]
        cluster.switch.cut(3)
        sender.wait_view([1, 2])
        returner.wait_view([3])
        sender.start_flood()
        cluster.switch.heal()
        for member in members.values():
            member.wait_view(NODES)
        sender.stop_flood()
        sent = sender.drain([witness, returner])
        missed = witness.received_in_current_view(sender) - returner.received(sender)
        missed = sum(number < sent for number in missed)
        return missed and f"node 3 missed {missed} messages that node 2 received after the rejoin"

    check_no_write_is_lost("100mbit", provoke_loss)


@pytest.mark.time_limit(600)
def test_no_write_is_lost_when_program_connects_to_full_queue():
    names = (f"newcomer{number}" for number in itertools.count())

    def provoke_loss(cluster, members, has_tcp):
        sender, receiver = members[SENDER], members[2]
        first = sender.drain([receiver])
        gaps = count_cpg_gaps(cluster)
        sender.start_flood()
        newcomer = PlainMember(cluster, SENDER, next(names))
        newcomer.send(1000)
        sender.stop_flood()
        own = set(range(newcomer.drain([receiver]))) - receiver.received(newcomer)
        others = set(range(first, sender.drain([receiver]))) - receiver.received(sender)
        newcomer.process.kill()
        gaps = count_cpg_gaps(cluster) - gaps
        if not own or not others or not (has_tcp or gaps):
            return None
        return (
            f"the new program lost {len(own)} messages and another sender {len(others)}, "
            f"and assentd logged {gaps} gaps"
        )

    check_no_write_is_lost("40mbit", provoke_loss)
