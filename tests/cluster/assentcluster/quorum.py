"""Observes the votes, the quorum and the rings of corosync on the hosts of a cluster."""

from contextlib import contextmanager

from .wait import wait_for

# Messages in corosync's log.
RING = "[MAIN  ] Completed service synchronization"
GAINED, LOST = (
    "[QUORUM] This node is within the primary component",
    "[QUORUM] This node is within the non-primary component",
)


def quorum_changes(host):
    """Returns the quorum changes in the host's corosync log: True for gained and False for lost."""
    with open(host.corosync.log, errors="replace") as log:
        return [GAINED in line for line in log if GAINED in line or LOST in line]


@contextmanager
def expect_steady_quorum(*hosts):
    """Checks that the hosts have corosync's quorum throughout the block."""
    before = [quorum_changes(host) for host in hosts]
    assert all(changes[-1] for changes in before), before
    yield
    after = [quorum_changes(host) for host in hosts]
    assert after == before, f"the quorum has changed: {after}"


def count_rings(host):
    """Returns the number of rings that the host's corosync has formed, according to its log."""
    with open(host.corosync.log, errors="replace") as log:
        return sum(RING in line for line in log)


def wait_all_votes(cluster):
    """Waits until each node counts the votes of both nodes and the device, and both nodes are in
    the in-sync set.
    """

    def are_votes_counted():
        master = cluster.wait_master()
        output = [host.run("corosync-quorumtool", "-s", check=False).stdout for host in cluster]
        if any(
            "Total votes:      3" not in text or "Quorate:          Yes" not in text
            for text in output
        ):
            raise ValueError(output)
        return master.status()["in_sync"] == [host.node for host in cluster]

    wait_for(are_votes_counted, 30, "all votes to be counted")
