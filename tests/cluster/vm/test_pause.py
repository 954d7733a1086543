"""Tests a master in a virtual machine that the hypervisor pauses together with its clocks."""

import json
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.guest import DEADLINE_S, Guest
from assentcluster.raw_session import greet, message, parse, read_frame, request

pytestmark = [pytest.mark.vm, pytest.mark.time_limit(900)]

# The token timeout and the master timeout. The resumed master has this long to receive the read.
TIMEOUT_MS = 5000
# A master that trusts its clock does so only briefly, and a busy machine can miss that moment.
ROUNDS = 3
READ_ID, STATUS_ID = 1, 2
# The read names no level, and thus has the default one.
READ = request(READ_ID, _6=60_000, _8=message(_1=message(_1=message(_1=b"owner"))))
STATUS = request(STATUS_ID, _10=b"")


class Session:
    """Sends requests without waiting for their replies, which may arrive in any order."""

    def __init__(self, connection):
        self.send = connection.sendall
        self._connection = connection
        self._replies = {}
        greet(connection, b"test_pause")

    def _receive(self, request_id):
        while request_id not in self._replies:
            reply = parse(read_frame(self._connection)[2][0])
            self._replies[reply[1][0]] = reply
        return self._replies.pop(request_id)

    def receive_status(self):
        return json.loads(self._receive(STATUS_ID)[9][0])

    def receive_value(self):
        """Returns the value that READ has found, or None if the daemon has refused the read."""
        reply = self._receive(READ_ID)
        return None if 2 in reply else parse(reply[8][0])[3][0].decode()


def read_uptime_s(guest):
    return float(guest.run("cat /proc/uptime").split()[0])


def wait_redundant_under(cluster, master):
    """Moves the master's role to the host `master`, and waits until the others can replace it."""

    def is_ready():
        master.ctl("master", "move", master.node, timeout=20)
        return all(
            status["master"] == master.node
            and status["tolerated_failures"]
            and not status["voter_changes"]
            for status in (host.status(10) for host in cluster)
        )

    wait_for(is_ready, DEADLINE_S, f"node {master.node} to lead a redundant group", interval=0.5)


def check_read_after_pause(cluster, guest, session, old, new):
    master, peer = guest.host, cluster.others(guest.host.node)[0]
    wait_redundant_under(cluster, peer)
    assert peer.put("owner", old, timeout=30).rc == 0
    # The guest takes the role last, because a master that lacks CPU time gives it up after 10 s.
    wait_redundant_under(cluster, master)
    began, uptime_s = time.monotonic(), read_uptime_s(guest)
    session.send(READ + STATUS)
    assert session.receive_value() == old
    epoch = session.receive_status()["epoch"]

    guest.pause()
    paused = time.monotonic()
    cluster.switch.cut(master.node)
    wait_for(
        lambda: peer.put("owner", new, timeout=5).rc == 0,
        DEADLINE_S,
        "a new master to confirm a write",
    )
    # The daemon answers a status request at once, so the reply shows the state that the read met.
    session.send(READ + STATUS)
    pause_s = time.monotonic() - paused
    guest.resume()
    status = session.receive_status()
    guest_elapsed_s = read_uptime_s(guest) - uptime_s
    missed_s = time.monotonic() - began - guest_elapsed_s
    # The peers' packets arrive only now, after the read.
    cluster.switch.heal()

    value = session.receive_value()
    assert value in (new, None), f"the read returned {value!r} after {new!r} was confirmed"
    assert missed_s > pause_s / 2, f"the guest's clock ran during the pause of {pause_s:.1f} s"
    was_unaware = (status["master"], status["epoch"]) == (master.node, epoch)
    assert was_unaware, f"the read did not meet the master of epoch {epoch}: {status}"


@pytest.mark.parametrize("nodes, arbiter_count", [(3, 0), (2, 1)], ids=["three", "two-arbiter"])
def test_resumed_master_does_not_return_replaced_value(nodes, arbiter_count):
    """The others replace the paused master and confirm a write. The master then receives a read
    before any packet of its peers, at a moment when none of its timeouts has expired.
    """
    settings = f"master_timeout_ms: {TIMEOUT_MS}\n"
    if arbiter_count:
        settings += Arbiters.conf(arbiter_count)
    with (
        Cluster(nodes, assent=settings, token=TIMEOUT_MS) as cluster,
        Arbiters(cluster, arbiter_count) as arbiters,
        Guest(cluster[1]) as guest,
    ):
        guest.boot()
        guest.start_services(cluster.others(1))
        if arbiter_count:
            arbiters.start(cluster[2])
        with guest.connect_daemon() as connection:
            session = Session(connection)
            for number in range(ROUNDS):
                check_read_after_pause(cluster, guest, session, f"old{number}", f"new{number}")
