"""Tests that corosync's quorum follows assent's master. After a partition only the side with the
master has quorum, and Pacemaker runs its resources there.
"""

import os
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, Load, wait_for, wait_stable
from assentcluster.arbiters import Arbiters
from assentcluster.build import TOP
from assentcluster.corosync_conf import DEFAULT_TOKEN_MS, QUORUM_DEVICE
from assentcluster.pacemaker import Pacemaker, wait_both_online
from assentcluster.quorum import count_rings, quorum_changes, wait_all_votes

ROUNDS = int(os.environ.get("ASSENT_ROUNDS", "1"))


def check_partition(cluster, load, lost):
    """Cuts off the host `lost` and reconnects it. That host must lose quorum. The other host must
    keep quorum throughout and have the master.
    """
    [survivor] = cluster.others(lost.node)
    before = {host.node: quorum_changes(host) for host in cluster}
    assert all(history[-1] for history in before.values()), before
    rings_before = count_rings(survivor)
    role = "master" if cluster.wait_master() is lost else "follower"
    cluster.switch.cut(lost.node)
    cut = time.monotonic()
    write_s = load.wait_confirmed(cut, [survivor.node]) - cut
    wait_for(
        lambda: quorum_changes(lost)[-1] is False, 30, "the side without a master to lose quorum"
    )
    quorum_lost_s = time.monotonic() - cut
    wait_for(
        lambda: count_rings(survivor) > rings_before, 30, "the new ring on the side with the master"
    )
    assert survivor.corosync_view() == (
        True,
        [survivor.node],
    ), f"node {survivor.node} has assent's master but no quorum"
    print(
        f"# {role} cut off: writes resume after {write_s:.2f} s, its side loses quorum after "
        f"{quorum_lost_s:.2f} s"
    )
    assert survivor.status()["master"] == survivor.node
    assert (
        quorum_changes(survivor) == before[survivor.node]
    ), f"node {survivor.node} has assent's master but lost quorum temporarily"
    assert quorum_changes(lost) == before[lost.node] + [False]
    cluster.switch.heal()
    wait_stable(*cluster)
    wait_all_votes(cluster)
    assert (
        quorum_changes(survivor) == before[survivor.node]
    ), f"node {survivor.node} lost quorum when the other node rejoined"


@pytest.mark.ci
def test_quorum_follows_master_in_partition():
    """Cuts off the follower and then the master while 16 clients write."""
    with Cluster(
        2, assent=Arbiters.conf(), token=DEFAULT_TOKEN_MS, quorum=QUORUM_DEVICE
    ) as cluster, Arbiters(cluster) as arbiters:
        arbiters.start(cluster.start())
        wait_all_votes(cluster)
        with Load(cluster, clients=16, rate=50) as load:
            check_partition(cluster, load, cluster.others(cluster.wait_master().node)[0])
            check_partition(cluster, load, cluster.wait_master())
        print(f"# outcomes {load.counts()}; {load.check()} confirmed writes are on both nodes")


def test_votes_stay_correct_when_crmsh_changes_nodelist():
    """With the quorum section of doc/how-to/pcs.md, corosync counts the right votes after crmsh has
    removed a node, and after a reload while a node is down. crmsh does not prevent the next start.
    """
    with open(os.path.join(TOP, "doc/how-to/pcs.md"), encoding="utf-8") as page:
        quorum = re.search(
            r"^quorum \{\n *provider: .*?\n(.*?)^\}", page.read(), flags=re.M | re.S
        )[1]

    def wait_votes(host, expected, total):
        def matches():
            output = host.run("corosync-quorumtool", "-s", check=False).stdout
            counts = [
                int(count)
                for count in re.findall(r"(?:Expected votes|Total votes|Quorum): +(\d+)", output)
            ]
            if counts != [expected, total, expected // 2 + 1]:
                raise ValueError(output)
            return True

        wait_for(matches, 30, f"{total} of {expected} votes on node {host.node}", interval=0.1)

    with Cluster(3, token=DEFAULT_TOKEN_MS, quorum=quorum) as cluster:
        cluster.start()
        first, second, third = cluster
        wait_votes(first, expected=5, total=5)
        third.daemon.stop()
        third.corosync.stop()
        wait_votes(first, expected=5, total=4)
        first.reload_corosync()
        wait_votes(first, expected=5, total=4)

        # "crm cluster remove" edits the file with this function. The rest of it needs systemd and
        # ssh.
        first.run(
            "/usr/bin/python3",
            "-c",
            f"import crmsh.corosync; crmsh.corosync.del_node('{third.address}')",
            timeout=60,
        )
        assert re.findall(r"two_node: *(\d)", first.read_conf()) == ["1", "0"], first.read_conf()
        second.write_conf(first.read_conf())
        first.reload_corosync()
        for host in (first, second):
            wait_votes(host, expected=3, total=3)
        assert "conf-broken" not in first.ctl("check").out
        second.corosync.stop()
        second.corosync.start()
        cluster.wait_corosync([1, 2])
        wait_votes(second, expected=3, total=3)


@pytest.mark.manual
def test_pacemaker_resource_follows_master():
    """The master's host, which runs the resource, is cut off. The resource moves to the new master
    and stays there. It runs on both hosts for about a second, which only fencing can prevent.
    """
    with Cluster(
        2, assent=Arbiters.conf(), token=DEFAULT_TOKEN_MS, quorum=QUORUM_DEVICE
    ) as cluster, Arbiters(cluster) as arbiters:
        lost = cluster.start()
        arbiters.start(lost)
        wait_all_votes(cluster)
        [survivor] = cluster.others(lost.node)
        with Pacemaker(lost) as old:
            wait_for(old.resource_start_time, 30, "the resource to run on the master's host")
            with Pacemaker(survivor) as new:
                wait_both_online(survivor)
                assert old.resource_start_time() and not new.resource_start_time()
                cluster.switch.cut(lost.node)
                cut = time.time()
                wait_for(
                    lambda: not old.resource_start_time(),
                    30,
                    "the resource to be stopped on the side without a master",
                )
                stopped = time.time()
                started = wait_for(
                    new.resource_start_time, 30, "the resource to start on the new master's host"
                )
                print(
                    f"# resource started {started - cut:.2f} s after the cut, stopped on the "
                    f"other side after {stopped - cut:.2f} s"
                )
                assert survivor.status()["master"] == survivor.node
                cluster.switch.heal()
                cluster.wait_corosync(deadline=40)
                wait_both_online(survivor)
                assert (old.resource_start_time(), new.resource_start_time()) == (
                    None,
                    started,
                ), "the resource moved after the partition was repaired"


def test_cut_off_master_is_fenced_before_resource_moves():
    """The master's host is cut off. Pacemaker powers it off before it starts the resource on the
    new master's host, so the resource never runs twice.
    """
    with Cluster(
        2, assent=Arbiters.conf(), token=DEFAULT_TOKEN_MS, quorum=QUORUM_DEVICE
    ) as cluster, Arbiters(cluster) as arbiters:
        lost = cluster.start()
        arbiters.start(lost)
        wait_all_votes(cluster)
        [survivor] = cluster.others(lost.node)
        with Pacemaker(lost, fencing=True) as old, Pacemaker(survivor, fencing=True) as new:
            wait_both_online(survivor)
            if new.resource_start_time():
                survivor.run(
                    "crm_resource", "--move", "--resource", "alone", "--node", f"node{lost.node}"
                )
            wait_for(
                lambda: old.resource_start_time() and not new.resource_start_time(),
                30,
                "the resource to run on the master's host",
            )
            cluster.switch.cut(lost.node)
            cut = time.time()
            wait_for(
                lambda: new.has_requested_fencing(lost),
                30,
                "the side with the master to fence the other side",
            )
            assert not old.has_requested_fencing(
                survivor
            ), "the side without a master also requested fencing"
            assert not new.resource_start_time(), "the resource started before fencing completed"
            new.power_off(old)
            powered_off = time.time()
            started = wait_for(
                new.resource_start_time, 30, "the resource to start on the new master's host"
            )
            print(
                f"# fenced {powered_off - cut:.2f} s after the cut, resource started after "
                f"{started - cut:.2f} s"
            )
            assert started >= powered_off and survivor.status()["master"] == survivor.node


@contextmanager
def assert_address_never_on_both(pacemakers):
    """
    Polls both hosts for the duration of the block, and fails if both have the address at once.
    """
    stop = threading.Event()

    def poll_addresses():
        pacemaker1, pacemaker2 = pacemakers.values()
        while not stop.wait(0.01):
            # The checks are not atomic, so the first host must have the address both before and
            # after the check of the second.
            assert not (
                pacemaker1.has_address() and pacemaker2.has_address() and pacemaker1.has_address()
            ), "both hosts have the address"

    with ThreadPoolExecutor() as pool:
        monitoring = pool.submit(poll_addresses)
        try:
            yield
        finally:
            stop.set()
        monitoring.result()


@contextmanager
def daemon_killed(_, old, __):
    old.daemon.kill()
    yield
    old.daemon.start()


@contextmanager
def daemon_paused(_, old, __):
    old.daemon.pause()
    yield
    old.daemon.resume()


@contextmanager
def host_cut_off_and_fenced(cluster, old, pacemakers):
    """Cuts off and powers off the host `old`, and starts it again after the block."""
    [new] = [pacemaker for node, pacemaker in pacemakers.items() if node != old.node]
    cluster.switch.cut(old.node)
    wait_for(
        lambda: new.has_requested_fencing(old),
        30,
        "the side with the master to fence the other side",
    )
    new.power_off(pacemakers[old.node])
    yield
    cluster.switch.heal()
    old.corosync.start()
    cluster.wait_corosync(deadline=40)
    old.daemon.start()
    pacemakers[old.node].process.start()


@pytest.mark.manual
@pytest.mark.time_limit(240 * ROUNDS)
def test_address_follows_master():
    """ocf:assent:master moves an IP address to the new master when the old master is killed, hangs,
    or is cut off and fenced. The address is never on both hosts. $ASSENT_ROUNDS (default 1) repeats
    each fault.
    """
    with Cluster(
        2, assent=Arbiters.conf(), token=DEFAULT_TOKEN_MS, quorum=QUORUM_DEVICE
    ) as cluster, Arbiters(cluster) as arbiters:
        arbiters.start(cluster.start())
        wait_all_votes(cluster)
        with Pacemaker(cluster[1], True, True) as pacemaker1, Pacemaker(
            cluster[2], True, True
        ) as pacemaker2:
            pacemakers = {1: pacemaker1, 2: pacemaker2}
            wait_both_online(cluster[1])
            with assert_address_never_on_both(pacemakers):
                for _ in range(ROUNDS):
                    for fault in (daemon_killed, daemon_paused, host_cut_off_and_fenced):
                        old = cluster.wait_master()
                        [new] = cluster.others(old.node)
                        wait_for(
                            pacemakers[old.node].has_address, 30, "the address to be at the master"
                        )
                        began = time.monotonic()
                        with fault(cluster, old, pacemakers):
                            wait_for(
                                pacemakers[new.node].has_address,
                                40,
                                "the address to be at the new master",
                            )
                            print(
                                f"# {fault.__name__}: the address is at the new master after "
                                f"{time.monotonic() - began:.2f} s"
                            )
                        wait_all_votes(cluster)
                        wait_both_online(new)
