"""Tests that a watch with several addresses leaves a node that no longer receives the writes."""

import pytest

from assentcluster import Cluster, jobs, wait_for
from assentcluster.process import ProcessGroup, output_lines
from assentcluster.runbook import Operator
from assentcluster.shim import Shim

WATCHER = """
import sys, assent
for change in assent.Store(sys.argv[1], key_file=sys.argv[2]).watch("key"):
    print(change.value.decode(), flush=True)
"""


@pytest.mark.default_timeouts
def test_watch_leaves_a_removed_node():
    with Cluster(3, "client_port: 5408") as cluster, ProcessGroup() as processes:
        operator = Operator(cluster)
        cluster.start()
        jobs.adopt_cluster(operator)
        host, _, removed = cluster
        added = host.ctl("key", "add", "web", "--write", "kv", timeout=30)
        host.write_secret("web.key", added.json["key"].encode() + b"\n")
        addresses = f"{removed.address}:5408,{host.address}:5408"
        watcher = processes.python(host, WATCHER, addresses, "/etc/corosync/web.key")
        wait_for(lambda: host.put("key", "before") and output_lines(watcher), 30, "a change")
        remove, _ = operator.steps("Remove a node", 2)
        remove(host, words={"gamma": "node3 --yes"})
        cluster.wait_voters([1, 2])
        assert host.put("key", "after").rc == 0
        wait_for(lambda: "after" in output_lines(watcher), 60, "the change after the removal")


def test_watch_leaves_a_node_whose_disk_is_full():
    with Cluster(3, "client_port: 5408") as cluster, ProcessGroup() as processes:
        disks = {host.node: Shim(host) for host in cluster}
        master = cluster.start()
        full = cluster.others(master.node)[0]
        added = master.ctl("key", "add", "web", "--write", "kv", timeout=30)
        master.write_secret("web.key", added.json["key"].encode() + b"\n")
        addresses = f"{full.address}:5408,{master.address}:5408"
        watcher = processes.python(master, WATCHER, addresses, "/etc/corosync/web.key")
        wait_for(lambda: master.put("key", "before") and output_lines(watcher), 30, "a change")
        disks[full.node].disk_full()
        assert master.put("key", "after").rc == 0
        wait_for(lambda: "after" in output_lines(watcher), 90, "the change despite the full disk")
