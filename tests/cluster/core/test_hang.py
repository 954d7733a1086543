"""Tests assent's central guarantee: a hung node does not count as having acknowledged a write."""

import time

import pytest

from assentcluster import Cluster, Load, wait_for, wait_stable

pytestmark = pytest.mark.default_timeouts

# Exit codes of a write that was not confirmed: no majority (106), outcome unknown (112) and no
# master (114).
NOT_CONFIRMED = (106, 112, 114)


def put_while_others_hang(cluster, running):
    """Pauses all daemons except that of `running`, and returns the result of a put on that host."""
    hung = cluster.others(running.node)
    for host in hung:
        host.daemon.pause()
    try:
        return running.ctl("put", f"k{running.node}", "v", timeout=2)
    finally:
        for host in hung:
            host.daemon.resume()


def check_settled(cluster, running, result):
    """Checks that the outcome of the write becomes definite and matches the data on all nodes."""
    assert result.rc in NOT_CONFIRMED, str(result)
    cluster.wait_master()
    receipt = result.json
    outcome = None
    if receipt.get("client"):
        outcome = wait_for(
            lambda: definite_outcome(
                running.ctl("debug", "outcome", receipt["client"], receipt["sequence"])
            ),
            30,
            f"a definite outcome of {receipt['client']} {receipt['sequence']}",
        )
    assert (
        result.rc != 112 or outcome
    ), f"exit code 112 without a client ID and sequence number: {result}"
    cluster.wait_converged()
    seen = {
        host.node: (host.get(f"k{running.node}"), host.get(f"k{running.node}", level="local"))
        for host in cluster
    }
    values = {value for pair in seen.values() for value in pair}
    assert len(values) == 1, seen
    if outcome:
        assert values == {"v" if outcome == "confirmed" else None}, f"{outcome}, but {seen}"
    print(
        f"# put: exit code {result.rc} after {result.seconds:.2f} s; later: "
        f"{outcome or 'never sent'}, {values.pop()!r}"
    )


def definite_outcome(result):
    return (
        result.json["outcome"]
        if result.json["outcome"] in ("confirmed", "cancelled", "refused")
        else None
    )


@pytest.mark.quick
def test_write_is_not_confirmed_while_two_daemons_hang():
    """Sends the write first to the master and then to a follower."""
    with Cluster() as cluster:
        master = cluster.start()
        follower = cluster.others(master.node)[0]
        for running in (master, follower):
            check_settled(cluster, running, put_while_others_hang(cluster, running))
        for host in cluster:
            assert host.put("after", str(host.node)).rc == 0


@pytest.mark.ci
def test_no_confirmed_write_is_lost_when_processes_hang():
    """The master hangs under load and is replaced. Then corosync hangs on two nodes."""
    with Cluster() as cluster:
        master = cluster.start()
        others = [host.node for host in cluster.others(master.node)]
        with Load(cluster) as load:
            master.daemon.pause()
            cluster.wait_master(others)
            load.wait_confirmed(time.monotonic(), others)
            master.daemon.resume()
            cluster.wait_master()
            for node in others:
                cluster[node].corosync.pause()
            # Either outcome is valid, but the command must exit while corosync still hangs.
            master.ctl("put", "k", "v", timeout=2)
            for node in others:
                cluster[node].corosync.resume()
            wait_stable(*cluster)
            load.wait_confirmed(time.monotonic())
        print(f"# {load.check()} confirmed writes are on all nodes")


def test_assentctl_keeps_timeout_when_daemon_hangs():
    """assentctl fails within its timeout if the local daemon hangs, and reports neither success nor
    a missing key.
    """
    with Cluster() as cluster:
        cluster.start()
        cluster[1].daemon.pause()
        for command in (("put", "k", "v"), ("get", "k"), ("status",)):
            result = cluster[1].ctl(*command, timeout=1)
            assert result.rc not in (0, 105), str(result)
        cluster[1].daemon.resume()
        cluster.wait_master()
        assert cluster[1].put("k", "w").rc == 0


def test_status_reports_hung_nodes():
    """While two of three daemons hang, the third names them in its status and refuses writes
    immediately.
    """
    with Cluster() as cluster:
        master = cluster.start()
        running, *hung = cluster.others(master.node) + [master]
        for host in hung:
            host.daemon.pause()
        wait_for(
            lambda: all(f"node{host.node} (silent)" in running.status()["reason"] for host in hung),
            20,
            f"node {running.node} to report the hung nodes",
        )
        wait_for(
            lambda: running.ctl("put", "k", "v", timeout=5).rc == 106, 20, "a write to be refused"
        )
        refused = running.run_without_waiting("put", "k", "v")
        assert refused.rc == 106, str(refused)
        for host in hung:
            host.daemon.resume()
        wait_for(lambda: running.put("k", "v").rc == 0, 20, "writes to resume")
