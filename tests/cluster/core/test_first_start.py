"""Tests the first start of a cluster when a daemon or a client starts too early."""

import os
import shutil
import sys

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.build import PROGRAMS
from assentcluster.process import Process
from assentcluster.shim import Shim

# The default corosync.conf from Debian's corosync package.
PACKAGED_CONF = """\
totem {
    version: 2
    cluster_name: debian
    crypto_cipher: none
    crypto_hash: none
}
nodelist {
    node {
        name: node1
        nodeid: 1
        ring0_addr: 127.0.0.1
    }
}
quorum {
    provider: corosync_votequorum
}
system {
    move_to_root_cgroup: no
}
"""


def is_waiting_for_nodelist(host):
    result = host.put("k", "v", timeout=5)
    return result.rc == 106 and "Write the nodelist into corosync.conf" in result.json["reason"]


def test_daemon_waits_until_nodelist_is_written():
    """No node bootstraps its own cluster from the default corosync.conf. Once the nodelist is
    written and corosync is restarted, the cluster forms automatically.
    """
    with Cluster() as cluster:
        text = cluster[1].read_conf()
        for host in cluster:
            host.write_conf(PACKAGED_CONF)
            host.corosync.start()
            host.daemon.start()
        for host in cluster:
            wait_for(
                lambda host=host: is_waiting_for_nodelist(host),
                20,
                f"node {host.node} to report that it waits for a nodelist",
            )
        for host in cluster:
            host.write_conf(text)
            host.corosync.stop()
            host.corosync.start()
        cluster.wait_master()
        assert len(cluster[2].status()["voters"]) == 3
        assert cluster[2].put("k", "v").rc == 0


@pytest.mark.ci
def test_empty_disks_are_bootstrapped_only_on_request():
    """The nodes lose their data after the first start. The only group is the default for -g."""
    with Cluster(2, assent="groups: jobs") as cluster:
        assert cluster.start().ctl("put", "k", "-", input="v").rc == 0
        assert cluster[2].ctl("lock", "x", "true").rc == 0 and cluster[2].get("k") == "v"
        for host in cluster:
            assert host.daemon.stop() == 0
            assert host.ctl("debug", "ledger", "verify").rc == 0
            shutil.rmtree(f"{host.state_directory}/jobs")
        for host in cluster:
            host.daemon.start()
        for host in cluster:
            wait_for(
                lambda host=host: host.status()["reason"].endswith("or restore a backup"),
                20,
                "both nodes to be ready for a bootstrap",
            )
        assert cluster[1].put("k", "v", timeout=1).rc == 106
        assert cluster[2].ctl("repair", "bootstrap", timeout=20).rc == 0
        assert cluster.wait_master().get("k") is None
        assert "nothing was changed" in cluster[1].ctl("repair", "bootstrap").out


def test_forced_bootstrap_works_without_one_host():
    """One of three hosts does not exist yet. The other two bootstrap the cluster on request, and
    add the third as a voter when it starts.
    """
    with Cluster() as cluster:
        present = [cluster[1], cluster[2]]
        for host in present:
            host.corosync.start()
            host.daemon.start()
        wait_for(
            lambda: ": node3 (offline)" in cluster[2].ctl("repair", "bootstrap", timeout=1).err,
            20,
            "bootstrap to report that only node 3 is missing",
        )
        assert cluster[2].ctl("repair", "bootstrap", timeout=1).rc == 107
        wait_for(
            lambda: "2 voters" in cluster[2].ctl("repair", "bootstrap", "--force").out,
            20,
            "node 2 to bootstrap the cluster",
        )
        wait_for(lambda: cluster[1].put("k", "v").rc == 0, 30, "a write with two of three nodes")
        repeated = cluster[1].ctl("repair", "bootstrap", "--force")
        assert repeated.rc == 0 and "already" in repeated.out, repeated
        cluster[3].corosync.start()
        cluster[3].daemon.start()
        cluster.wait_voters({1, 2, 3})
        cluster.wait_converged()


# This client requests the group's status continuously for as long as the daemon's socket exists. It
# then prints the status codes that it received.
STATUS_LOOP_PROGRAM = r"""
import socket, sys, time
sys.path.insert(0, sys.argv[1])
from raw_session import SOCKET, greet, parse, read_frame, request

print("ready", flush=True)
codes, session = set(), socket.socket(socket.AF_UNIX)
while session.connect_ex(SOCKET):
    time.sleep(0.001)
try:
    greet(session, b"early")
    while True:
        session.sendall(b"".join(request(n, _10=b"") for n in range(1, 101)))
        for _ in range(100):
            codes.add(parse(read_frame(session)[2][0]).get(2, [0])[0])
except OSError:
    print("codes", *codes)
"""


def test_failed_start_gives_clients_retryable_error():
    """Clients of a daemon that fails to start must not receive "unknown group", because they would
    treat that error as permanent.
    """
    with Cluster() as cluster:
        host = cluster[3]
        shim = Shim(host)
        cluster.start()
        host.daemon.kill()
        # Slow down the start, so that requests arrive before it fails.
        shim.read_delay(0.2)
        segment = f"{host.state_directory}/kv/segment-0000000001"
        os.unlink(segment)
        os.mkdir(segment)
        clients = [
            Process(
                f"client {n}",
                host.namespaces,
                [sys.executable, "-c", STATUS_LOOP_PROGRAM, PROGRAMS],
                os.path.join(host.directory, f"log/client{n}"),
            )
            for n in range(8)
        ]
        for client in clients:
            client.start()
        for client in clients:
            wait_for(
                lambda client=client: "ready\n" in client.log_tail(),
                20,
                f"{client.name} to be ready",
            )
        host.daemon.start()
        assert host.daemon.wait_exit(30) != 0
        codes = set()
        for client in clients:
            client.wait_exit(30)
            codes.update(client.log_tail(1)[0].split()[1:])
        assert codes == {"106"}, codes
