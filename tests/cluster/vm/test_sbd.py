"""Tests the quorum device with Pacemaker and diskless SBD, on two guests with watchdog devices.

SBD resets a guest that loses corosync's quorum, so each step shows whether it has cost that quorum.
"""

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, runbook, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.corosync_conf import DEFAULT_TOKEN_MS
from assentcluster.guest import DEADLINE_S, Guest
from assentcluster.pacemaker import RESOURCE_STATE, Pacemaker

pytestmark = [pytest.mark.vm, pytest.mark.default_timeouts, pytest.mark.time_limit(1500)]

# SBD's default timeout. Pacemaker waits twice as long before it considers a node fenced.
WATCHDOG_S = 5
# The guest keeps its configuration on its own disk, because it caches the host's files.
KEEP_CONF = """\
[ -e /var/lib/corosync.etc ] || { cp -a /etc/corosync /var/lib/corosync.etc; sync; }
mount --bind /var/lib/corosync.etc /etc/corosync"""
START_PACEMAKER = """\
export SBD_WATCHDOG_DEV=/dev/watchdog SBD_WATCHDOG_TIMEOUT={} SBD_PACEMAKER=yes
export SBD_MOVE_TO_ROOT_CGROUP=no SBD_SYNC_RESOURCE_STARTUP=yes PCMK_logfacility=none
sbd -p /run/sbd.pid watch >>/var/log/sbd.log 2>&1 &
until [ -s /run/sbd.pid ]; do sleep 0.1; done
pacemakerd >>/var/log/pacemakerd.log 2>&1 &"""
STOP = "pkill -x {0}; while pgrep -x -r R,S,D {0}; do sleep 0.1; done"


class Node(Guest):
    def __init__(self, host):
        Pacemaker(host, watchdog_s=2 * WATCHDOG_S)  # This writes the CIB.
        super().__init__(host)
        self.name = f"node{host.node}"
        self.watchdog_s = WATCHDOG_S

    def start_daemons(self):
        self.boot()
        self.run(KEEP_CONF)
        self.start(self.host.corosync)
        self.start(self.host.daemon)

    def start_pacemaker(self):
        self.run(START_PACEMAKER.format(self.watchdog_s))

    def stop(self, program):
        self.run(STOP.format(program))

    def ctl(self, arguments):
        return self.run(f"{self.host.build.program('assentctl')} -t 60 {arguments}")

    def wait(self, command, description):
        def succeeds():
            assert self.is_powered, f"SBD has reset {self.name}"
            return self.run(f"{command}; echo done")

        wait_for(succeeds, DEADLINE_S, description, interval=2)

    def wait_write(self, value):
        program = self.host.build.program("assentctl")
        self.wait(f"{program} put key {value}", f"{self.name} to write")

    def wait_resource(self):
        self.wait(f"test -e {RESOURCE_STATE}", f"the resource to run on {self.name}")

    def wait_reset(self):
        wait_for(lambda: not self.is_powered, DEADLINE_S, f"SBD to reset {self.name}", 0.5)

    def outlast_watchdog(self):
        """Returns when SBD has had the time to reset the guest twice, and fails if it has."""
        start = float(self.run("cat /proc/uptime").split()[0])
        self.wait(
            f"test $(cut -d . -f 1 /proc/uptime) -gt {int(start) + 2 * self.watchdog_s}",
            "two timeouts of the watchdog",
        )

    @contextmanager
    def expect_steady_resource(self):
        started = self.run(f"stat -c %y {RESOURCE_STATE}")
        yield
        self.outlast_watchdog()
        assert self.run(f"stat -c %y {RESOURCE_STATE}") == started, "the resource was restarted"


def wait_redundant(*nodes):
    for node in nodes:
        node.wait(f"{node.host.build.program('assentctl')} wait redundant", "redundancy")
        node.wait("crm_mon -1 | grep 'Online: . node1 node2'", "Pacemaker to see both nodes")


def edit_conf(nodes, script):
    for node in nodes:
        node.run(f"sed -i '{script}' /etc/corosync/corosync.conf; sync")
    nodes[0].run("corosync-cfgtool -R")


@contextmanager
def start_pair():
    """Yields the cluster, the arbiter and both nodes, of which the first runs the resource and the
    master. The cluster starts with two_node, which the runbook's section then replaces.
    """
    with (
        Cluster(2, Arbiters.conf(1), token=DEFAULT_TOKEN_MS, quorum="two_node: 1") as cluster,
        Arbiters(cluster, 1) as arbiters,
        Node(cluster[1]) as first,
        Node(cluster[2]) as second,
        ThreadPoolExecutor() as pool,
    ):
        nodes = (first, second)
        list(pool.map(Node.start_daemons, nodes))
        arbiters[0].daemon.start()
        add = f"arbiter add {arbiters[0].address} {arbiters[0].create_token()}"
        wait_for(lambda: first.ctl(add), DEADLINE_S, "the arbiter to receive the key", 2)
        for node in nodes:
            node.start_pacemaker()
        wait_redundant(*nodes)
        first.wait("crm_resource --move --resource alone --node node1 || :", "the move")
        first.wait_resource()
        first.wait("crm_resource --clear --resource alone", "the end of the move")

        with open(runbook.PATH, encoding="utf-8") as file:
            section = re.search(r"^quorum \{\n.*?^\}\n", file.read(), flags=re.M | re.S)[0]
        with first.expect_steady_resource():
            lines = section.strip().replace("\n", r"\n")
            edit_conf(nodes, f"/^quorum {{/,/^}}/c{lines}")
            for node in nodes:
                node.wait("corosync-quorumtool -s | grep 'Total votes: *3'", "the device's vote")
            first.ctl("master move 1")
            wait_redundant(*nodes)
        yield cluster, arbiters[0], first, second


def test_winner_of_a_split_survives_restarts_and_its_peer_takes_over_after_a_power_cut():
    with start_pair() as (cluster, arbiter, first, second):
        cluster.switch.cut(1, peer=2)
        wait_for(lambda: first.is_powered != second.is_powered, DEADLINE_S, "one reset", 0.5)
        winner, loser = (first, second) if first.is_powered else (second, first)
        winner.wait_resource()
        with winner.expect_steady_resource():
            loser.start_daemons()
            winner.stop("assentd")
            winner.outlast_watchdog()
            winner.start(winner.host.daemon)
            winner.wait_write("after-restart")

            winner.stop("assentd")
            arbiter.daemon.stop()
            arbiter.daemon.start()
            winner.start(winner.host.daemon)
            winner.wait_write("after-both")
            assert "primary component" not in loser.run(
                "tac /var/log/corosync.log | sed '/starting up/q' | grep -v non-primary || :"
            ), "the loser has had quorum"

            cluster.switch.heal()
            loser.wait("corosync-quorumtool -s | grep 'Total votes: *3'", "the loser to rejoin")
            loser.start_pacemaker()
            wait_redundant(winner, loser)

        winner.cut_power()
        loser.wait_resource()
        with loser.expect_steady_resource():
            assert loser.ctl("get key").strip() == "after-both"


def test_timeouts_can_be_raised_only_in_the_documented_order():
    with start_pair() as (_, _, first, second):
        nodes = (first, second)
        with first.expect_steady_resource():
            with pytest.raises(ChildProcessError, match="device-timeout"):
                first.ctl("config set --yes master_timeout_ms=2000")
            first.ctl("config set --yes master_timeout_ms=1400")
            edit_conf(nodes, "s/token: 3000/token: 3500/; s/ timeout: 600000/ timeout: 900000/")

        first.run("crm_attribute --name stonith-watchdog-timeout --update 20s")
        for node in (second, first):
            node.stop("pacemakerd")
            node.run("kill $(cat /run/sbd.pid); while pgrep -x -r R,S,D sbd; do sleep 0.1; done")
            node.run("rm -f /run/sbd.pid")
            node.watchdog_s = 10
            node.start_pacemaker()
            wait_redundant(*nodes)
        second.wait_resource()
        with second.expect_steady_resource():
            edit_conf(nodes, "s/sync_timeout: 3000/sync_timeout: 7000/")
            first.ctl("config set --yes master_timeout_ms=3000")
            for node in nodes:
                node.stop("assentd")
                node.start(node.host.daemon)
                wait_redundant(*nodes)
            first.ctl("master move 1")
            wait_redundant(*nodes)
            first.cut_power()
            second.wait_write("alone")
