"""Tests the quorum device code without assentd. device_probe casts the votes that the test
requests.
"""

import os
import re
import time
from contextlib import contextmanager
from dataclasses import dataclass

from assentcluster import Cluster, wait_for
from assentcluster.foreign_device import foreign_device
from assentcluster.process import Process

# The validity of a vote in seconds, which is also how long a ring change waits for a vote.
TIMEOUT = 3
SECTION = """\
device {{
    model: {model}
    votes: {votes}
    timeout: 3000
    sync_timeout: 3000
}}"""
EVENT = re.compile(r"(\d+\.\d+) (view|quorum|device|lost|end)\b ?(.*)")


def device_section(votes=1, model="assent"):
    return SECTION.format(votes=votes, model=model)


@dataclass
class State:
    """The fields of the C++ struct DeviceState, as device_probe prints them."""

    ring: int
    registered: bool
    vote_cast: bool
    counted: bool
    device_votes: int
    quorum: int
    expected: int
    total: int
    problem: str


class Device:
    """Runs device_probe on a host."""

    def __init__(self, host):
        self.process = Process(
            f"device of node {host.node}",
            host.namespaces,
            [host.build.program("device_probe")],
            os.path.join(host.directory, "log/device.log"),
            pipe_stdin=True,
        )
        self.process.start()

    def set_vote(self, vote, settle=0.0):
        """Sets the device's vote. In later rings the vote is cast `settle` seconds after the ring
        forms.
        """
        self.process.send_line(f"{vote} {int(settle * 1000)}")

    def events(self, kind, since=0.0):
        """Returns (timestamp, rest of the line) for each logged event of type `kind`."""
        with open(self.process.log, errors="replace") as log:
            found = [EVENT.match(line) for line in log]
        return [(float(e[1]), e[3]) for e in found if e and e[2] == kind and float(e[1]) >= since]

    def state(self):
        fields = self.events("device")[-1][1].split(" ", 8)
        return State(
            int(fields[0]),
            *(word == "1" for word in fields[1:4]),
            *map(int, fields[4:8]),
            fields[8].strip(),
        )

    def ring(self):
        return int(self.events("quorum")[-1][1].split()[0])

    def is_quorate(self):
        return self.events("quorum")[-1][1].endswith(" 1")

    def wait_state(self, description, deadline=30, **expected):
        """Waits until the device's state has the `expected` field values, and returns the state."""

        def reached():
            state = self.state()
            if any(getattr(state, name) != value for name, value in expected.items()):
                raise ValueError(state)
            return state

        return wait_for(reached, deadline, description)


@contextmanager
def cluster_with_devices(size=2, votes=1, **conf):
    """Yields a cluster and a dict from node ID to Device. All devices initially vote yes."""
    with Cluster(size, quorum=device_section(votes), **conf) as cluster:
        cluster.start_corosync()
        with running_devices(cluster) as devices:
            yield cluster, devices


@contextmanager
def running_devices(cluster):
    devices = {host.node: Device(host) for host in cluster}
    for device in devices.values():
        device.set_vote("yes")
    yield devices
    for device in devices.values():
        assert device.process.stop() == 0


def wait_votes_counted(devices):
    for node, device in devices.items():
        device.wait_state(
            f"node {node}'s vote to count",
            registered=True,
            vote_cast=True,
            counted=True,
            problem="",
        )


def check_partition(token):
    """Disconnects node 2 of two. The device of node 1 votes yes one second after the new ring has
    formed, and the device of node 2 votes no. Node 1 must never lose quorum.
    """
    with cluster_with_devices(token=token) as (cluster, devices):
        wait_votes_counted(devices)
        devices[1].set_vote("yes", settle=1)
        devices[2].set_vote("no")
        devices[2].wait_state("the vote to be withdrawn", vote_cast=False, counted=False)
        cut = time.monotonic()
        cluster.switch.cut(2)
        wait_for(lambda: devices[1].events("view", cut), 30, "the new ring")
        before = cluster[1].corosync.cpu_s()
        quorum_events = wait_for(
            lambda: devices[1].events("quorum", cut),
            30,
            "a quorum notification for the new ring on node 1",
        )
        cpu_s = cluster[1].corosync.cpu_s() - before
        assert cpu_s < 0.5, f"corosync used {cpu_s:.2f} s of CPU time, expected less than 0.5 s"
        wait_for(lambda: not devices[2].is_quorate(), 30, "node 2 to lose quorum")
        state = devices[1].wait_state(
            "a vote in the new ring", vote_cast=True, counted=True, total=2, quorum=2
        )
        cluster.switch.heal()
        cluster.wait_corosync()
        for timestamp, description in devices[1].events("quorum", cut):
            assert description.endswith(
                " 1"
            ), f"node 1 lost quorum {timestamp - cut:.3f} s after the cut"
        view = devices[1].events("view", cut)[0][0] - cut
        lost = (
            next(
                timestamp
                for timestamp, description in devices[2].events("quorum", cut)
                if description.endswith(" 0")
            )
            - cut
        )
        print(
            f"# token {token} ms: new ring {view:.2f} s after the cut, quorum kept in it by "
            f"{state.total} of "
            f"{state.expected} votes at {quorum_events[0][0] - cut:.2f} s, lost on the "
            f"other side at {lost:.2f} s"
        )


def test_device_vote_keeps_quorum_in_partition():
    check_partition(token=1000)


def test_device_vote_keeps_quorum_with_default_timeouts():
    check_partition(token=3000)


def test_device_registers_only_when_it_has_a_vote_to_cast():
    with Cluster(2, quorum=device_section()) as cluster:
        cluster.start_corosync()
        device = Device(cluster[1])
        device.set_vote("no")
        wait_for(device.ring, 30, "the ring")
        device.wait_state("the vote counts", ring=device.ring(), total=2)
        assert "Qdevice" not in cluster[1].run("corosync-quorumtool", "-s").stdout.split("Flags")[1]
        device.set_vote("yes")
        wait_votes_counted({1: device})
        assert device.process.stop() == 0


def test_device_registers_after_foreign_device_is_removed():
    """A foreign device that registered first is reported, and the cluster has quorum without
    assent's device. Once the foreign device is gone, assent's device registers at the next reload.
    """
    with Cluster(2, quorum=device_section()) as cluster:
        cluster.start_corosync()
        assert foreign_device(cluster[1], "register") == 1
        with running_devices(cluster) as devices:
            for device in devices.values():
                wait_for(device.is_quorate, 30, "quorum without assent's device")
                state = device.wait_state(
                    "the conflict to be reported",
                    registered=False,
                    vote_cast=False,
                    counted=False,
                    ring=device.ring(),
                )
                assert 'already has the quorum device "Qdevice"' in state.problem, state
            assert foreign_device(cluster[1], "unregister") == 1
            cluster[1].reload_corosync()
            wait_votes_counted(devices)
            assert foreign_device(cluster[2], "register") == 14


def test_lowered_quorum_after_reload_is_reported():
    """A reload while a node is down makes corosync forget that node's votes. The device reports the
    lowered quorum, and the advised setting corrects it. A device registers again after its corosync
    has restarted.
    """
    with cluster_with_devices(3) as (cluster, devices):
        wait_votes_counted(devices)
        devices[1].wait_state("four votes to be counted", total=4, quorum=3)
        cluster[3].corosync.kill()
        devices[1].wait_state(
            "the votes of two nodes and the device", vote_cast=True, total=3, quorum=3, problem=""
        )
        cluster[1].reload_corosync()
        state = devices[1].wait_state("the lowered quorum", quorum=2, expected=3)
        assert "two partitions could both have quorum" in state.problem, state
        # This is the setting that the device's message advises.
        cluster.conf["quorum"] = "expected_votes: 4\n" + device_section()
        cluster.write_conf()
        for _ in range(2):
            cluster[1].reload_corosync()
            devices[1].wait_state("the correct quorum", quorum=3, expected=4, problem="")
        cluster[3].corosync.start()
        cluster.wait_corosync()
        wait_votes_counted(devices)
        devices[1].wait_state("four votes to be counted again", total=4, quorum=3)


def test_quorum_survives_stop_and_restart_of_device():
    """Stopping one node's device does not affect the votes on the other node. A node whose quorum
    depends on its device keeps quorum if the device restarts before its vote expires.
    """
    with cluster_with_devices() as (cluster, devices):
        wait_votes_counted(devices)
        devices[1].wait_state("all votes to be counted", total=3, quorum=2)
        assert devices[2].process.stop() == 0
        outputs = {node: cluster[node].run("corosync-quorumtool", "-s").stdout for node in (1, 2)}
        # NR means "not registered".
        assert "NR node2" in outputs[2], outputs[2]
        counts = {
            node: re.findall(r"(?:Expected votes|Total votes|Quorum): +(\d+)", text)
            for node, text in outputs.items()
        }
        assert counts == {1: ["3", "3", "2"], 2: ["3", "2", "2"]}, counts
        cluster[2].corosync.kill()
        devices[1].wait_state(
            "node 1 to keep quorum through its device",
            vote_cast=True,
            counted=True,
            total=2,
            quorum=2,
        )
        # The quorum of node 1 now depends on this device.
        assert devices[1].process.stop() == 0
        restarted = time.monotonic()
        devices[1].process.start()
        devices[1].set_vote("yes")
        wait_for(
            lambda: devices[1].events("device", restarted),
            30,
            "the restarted device to report its state",
        )
        devices[1].wait_state(
            "the vote to count after the restart", vote_cast=True, counted=True, total=2, quorum=2
        )
        with open(cluster[1].corosync.log) as log:
            assert "non-primary" not in log.read(), "node 1 lost quorum"
        cluster[2].corosync.start()
        devices[2].process.start()
        devices[2].set_vote("yes")
        cluster.wait_corosync()
        wait_votes_counted(devices)


def test_new_device_registers_only_in_a_complete_ring():
    """The device of node 2 gets its first vote while the ring waits for the device of node 1."""
    settle = 2
    with Cluster(3, quorum=device_section(2)) as cluster:
        cluster.start_corosync()
        first, second = Device(cluster[1]), Device(cluster[2])
        first.set_vote("yes", settle)
        wait_votes_counted({1: first})
        wait_for(lambda: second.events("view"), 30, "the probe of node 2 to connect")
        killed = time.monotonic()
        cluster[3].corosync.kill()
        wait_for(lambda: second.events("view", killed), 30, "the new ring")
        second.set_vote("yes")
        second.wait_state("the registration", registered=True)
        registered = next(at for at, text in second.events("device") if text.split()[1] == "1")
        assert registered > first.events("view", killed)[0][0] + settle - 0.01
        assert first.process.stop() == second.process.stop() == 0
