"""Arbiter hosts for a test cluster. Each host runs assent-arbiterd but no corosync."""

import json
import os
import shutil
import signal

from .corosync_conf import address
from .namespace import Namespaces
from .process import Process
from .wait import wait_for

SETUP_SCRIPT = """\
mount -t tmpfs -o mode=755 tmpfs /run
mount --bind '{directory}/lib' /var/lib
ip link set lo up"""
# The switch port, and the last byte of the IP address, of the first arbiter.
FIRST = 101
STATE = "/var/lib/assent-arbiter/"


class Arbiter:
    def __init__(self, number, directory, build, switch):
        self.node = number
        self.address = address(number)
        self.build = build
        self.directory = directory
        for name in ("lib", "log"):
            os.makedirs(os.path.join(directory, name))
        self.state_directory = os.path.join(directory, "lib/assent-arbiter")
        self.namespaces = Namespaces(SETUP_SCRIPT.format(directory=directory), private_mounts=True)
        switch.plug(number, self.namespaces.pid)
        for line in (
            f"addr add {self.address}/24 dev eth0",
            "link set eth0 addrgenmode none",
            "link set eth0 up",
        ):
            self.namespaces.run(["ip"] + line.split())
        self.daemon = Process(
            f"assent-arbiterd {number}",
            self.namespaces,
            [build.program("assent-arbiterd"), "-f"],
            os.path.join(directory, "arbiterd.log"),
        )
        # Tests that inject disk faults set this attribute to a Shim.
        self.shim = None

    def ctl(self, *arguments, **options):
        """Runs assent-arbiterctl on this host and returns the completed process."""
        return self.namespaces.run([self.build.program("assent-arbiterctl"), *arguments], **options)

    def wait_running(self):
        wait_for(
            lambda: self.ctl("status", check=False).returncode == 0,
            30,
            f"arbiter {self.node} to start",
        )

    def create_token(self):
        self.wait_running()
        return self.ctl("token").stdout.strip()

    def enroll(self, host):
        """Gives this arbiter the key of the cluster of `host`, whose settings already list it."""
        result = host.ctl("arbiter", "add", self.address, self.create_token(), timeout=30)
        assert result.rc == 0, str(result)

    def status(self):
        return json.loads(self.ctl("status", "-o", "json").stdout)

    def close(self):
        if self.daemon.alive:
            self.daemon.signal(signal.SIGKILL)
            self.daemon.wait_exit(20)
        return self.namespaces.close()


class Arbiters:
    """The arbiters of a cluster. Use it as a context manager, nested inside that of the cluster."""

    def __init__(self, cluster, count=3):
        self.cluster = cluster
        self.all = []
        for number in range(FIRST, FIRST + count):
            self.all.append(
                Arbiter(
                    number,
                    os.path.join(cluster.directory, f"arbiter{number}"),
                    cluster.build,
                    cluster.switch,
                )
            )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for arbiter in self.all:
            arbiter.close()

    def __iter__(self):
        return iter(self.all)

    def __getitem__(self, index):
        return self.all[index]

    @staticmethod
    def conf(count=3, votes=""):
        """Returns the lines that configure the arbiters in the `assent` section."""
        lines = ["arbiters: " + ",".join(address(FIRST + n) for n in range(count))]
        return "\n".join(lines + ([f"arbiter_votes: {votes}"] if votes else []))

    def start(self, master):
        """Starts all arbiters, and gives the cluster's key to those in the master's assent.conf."""
        for arbiter in self.all:
            arbiter.daemon.start()
            if arbiter.address in master.read_assent_conf():
                arbiter.enroll(master)
            else:
                arbiter.wait_running()

    def wait_agreed(self, deadline=60, nodes=None, max_lagging=0):
        """Waits until `nodes` (default: all) form the in-sync set and the arbiters have recorded
        it.

        Up to `max_lagging` arbiters may disagree with the master.
        """
        nodes = list(nodes or self.cluster.hosts)

        def have_agreed():
            status = self.cluster.wait_master(nodes).status()
            return (
                not status["voter_changes"]
                and status["in_sync"] == nodes
                and sum(not arbiter["up_to_date"] for arbiter in status["arbiters"]) <= max_lagging
            )

        wait_for(have_agreed, deadline, "the arbiters to record all nodes as in sync")

    def replace_disk(self, arbiter):
        """Restarts the arbiter with an empty state directory and waits until it counts again."""

        def ledger_ids():
            return {entry["id"] for entry in self.cluster.wait_master().status()["arbiters"]}

        before = ledger_ids()
        arbiter.daemon.kill()
        shutil.rmtree(arbiter.state_directory)
        arbiter.daemon.start()
        arbiter.enroll(self.cluster.wait_master())
        wait_for(lambda: ledger_ids() != before, 20, "the master to report the ID of the new disk")
        self.wait_agreed()
