"""Tests ocf:assent:lock under a real Pacemaker, as the first resource in a group with a dummy."""

import contextlib
import os
import signal
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.pacemaker import Pacemaker, wait_both_online

pytestmark = pytest.mark.default_timeouts


def holder_pid(host):
    for pid in host.namespaces.processes():
        with contextlib.suppress(OSError), open(f"/proc/{pid}/cmdline", "rb") as cmdline:
            if b"\0pacemaker mine\0" in cmdline.read():
                return pid
    raise LookupError(f"no assentctl holds the claim on node {host.node}")


def wait_group_running(pacemakers, above):
    """Waits until the dummy runs on the node that holds the claim, and that node's attribute has a
    fencing number greater than `above`. Returns the node's Pacemaker and the number.
    """

    def find_holder():
        [claim] = pacemakers[0].host.ctl("lock", "--list").json["locks"]
        [holder] = [pacemaker for pacemaker in pacemakers if pacemaker.host.node == claim["node"]]
        attribute = holder.host.run(
            "attrd_updater", "-n", "assent-lock-mine", "-Q", check=False
        ).stdout
        return (
            claim["fencing_number"] > above
            and f'value="{claim["fencing_number"]}"' in attribute
            and holder.resource_start_time()
            and (holder, claim["fencing_number"])
        )

    return wait_for(
        find_holder, 60, f"the group to run with a fencing number above {above}", interval=0.2
    )


def test_group_follows_the_claim():
    """With two_node and no fencing, both sides of a partition have quorum. Only the claim prevents
    both from running the dummy.
    """
    with Cluster(2, assent=Arbiters.conf(1), quorum="two_node: 1") as cluster, Arbiters(
        cluster, 1
    ) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        number, lease = (
            cluster[1].ctl("lock", "service", "--ends-with", "boot", as_json=False).out.split()
        )
        with Pacemaker(cluster[1], claimed=True) as pacemaker1, Pacemaker(
            cluster[2], claimed=True
        ) as pacemaker2:
            wait_for(
                lambda: cluster[1].ctl("lock", "--list").json["locks"][0]["waiting"],
                60,
                "Pacemaker to wait for the claim",
                interval=0.2,
            )
            assert (
                not pacemaker1.resource_start_time() and not pacemaker2.resource_start_time()
            ), "the dummy runs while another holder has the claim"
            assert cluster[1].ctl("lease", "end", lease).rc == 0
            old, number = wait_group_running([pacemaker1, pacemaker2], int(number))
            for fault in (signal.SIGKILL, signal.SIGSTOP):
                wait_both_online(old.host)
                os.kill(holder_pid(old.host), fault)
                old, number = wait_group_running([pacemaker1, pacemaker2], number)

            wait_both_online(old.host)
            arbiters.wait_agreed()
            new = pacemaker2 if old is pacemaker1 else pacemaker1
            cluster.switch.cut(old.host.node)
            cut = time.time()
            wait_for(
                lambda: not old.resource_start_time(),
                60,
                "the dummy to be stopped on the side without a master",
            )
            stopped = time.time()
            wait_group_running([new], number)
            print(
                f"# after the cut: stopped after {stopped - cut:.1f} s, started on the other "
                f"side after {new.resource_start_time() - cut:.1f} s"
            )

            new.host.run(
                "crm_resource",
                "--meta",
                "--resource",
                "claimed",
                "--set-parameter",
                "target-role",
                "-v",
                "Stopped",
            )
            wait_for(
                lambda: new.host.ctl("lock", "--list").json["locks"] == [],
                60,
                "the claim to be released",
                interval=0.2,
            )
            assert not new.resource_start_time() and not old.resource_start_time()
