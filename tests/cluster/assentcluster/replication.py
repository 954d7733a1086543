"""Helpers for tests of the path that proposals and acknowledgements take."""

from .switch import SIDE_CHANNEL
from .wait import wait_for


def count_messages(host, kind, key):
    """Returns one counter from the `replication` object of the host's status."""
    return wait_for(host.status, 30, f"the status of node {host.node}")["replication"][kind][key]


def wait_until_write_uses_cpg(cluster, deadline=60):
    """Writes until a proposal and the acks of all followers have taken CPG and not TCP.

    One write is not enough, because a busy machine can cause a fallback at any time.
    """

    def write_uses_cpg():
        master = cluster.wait_master(deadline=deadline)

        def count(path):
            return [
                count_messages(host, "proposals" if host is master else "acks", path)
                for host in cluster
            ]

        cpg, tcp = count("cpg"), count("tcp")
        return (
            master.put("path-probe", "v").rc == 0
            and cluster.wait_converged()
            and count("tcp") == tcp
            and all(now > before for now, before in zip(count("cpg"), cpg))
        )

    wait_for(write_uses_cpg, deadline, "a write that uses only CPG", interval=0.1)


def wait_connections(cluster, up):
    """Waits until all peer connections are up, or until all are down."""
    for host in cluster:
        wait_for(
            lambda host=host: {link["up"] for link in host.status()["connections"]} == {up},
            30,
            f"the connections of node {host.node} to be {'up' if up else 'down'}",
            interval=0.1,
        )


def block_tcp(cluster):
    """Drops the packets of the peer connections on every host, independently of the switch."""
    rules = "".join(f"{match} drop; " for match in SIDE_CHANNEL)
    for host in cluster:
        host.run(
            "nft",
            f"table ip no_tcp {{ chain input {{ type filter hook input priority 0; {rules}}}; }}",
        )
    wait_connections(cluster, up=False)


def unblock_tcp(cluster):
    for host in cluster:
        host.run("nft", "delete table ip no_tcp")
    wait_connections(cluster, up=True)
