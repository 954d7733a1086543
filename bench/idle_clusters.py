"""The clusters of `idle`. Most context managers yield the Node that leads their cluster."""

import collections
from contextlib import contextmanager

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.etcd import Pair
from etcd_clusters import GROUP
from systems import Etcd

# `servers` and `corosync` are lists of process IDs. `directory` contains the host's files.
Node = collections.namedtuple("Node", "name servers corosync directory")

# corosync's default token timeout applies, because the intervals of heartbeats derive from it.
OPTIONS = {"token": None, "realtime": False}


def describe_host(name, host, *applications):
    servers = [process.pid for process in (host.daemon, *applications)]
    return Node(name, servers, [host.corosync.pid], host.directory)


@contextmanager
def start_site(count):
    """Starts two nodes and an arbiter with `count` stores, which all have the same master.

    Yields the cluster, the master and the arbiter.
    """
    names = ["kv", *(f"g{number}" for number in range(1, count))]
    conf = f"{Arbiters.conf(1)}\ngroups: {' '.join(names)}\n"
    conf += "".join(f"{name} {{\napplication: kv\n}}\n" for name in names)
    with Cluster(2, conf, **OPTIONS) as cluster, Arbiters(cluster, 1) as arbiters:
        master = cluster.start(deadline=90)
        arbiters.start(master)
        for name in names:

            def is_ready(group=name):
                if master.ctl("status", group=group).json["master"] != master.node:
                    master.ctl("master", "move", master.node, group=group)
                    return False
                return master.ctl("put", "key", "value", group=group).rc == 0

            wait_for(is_ready, 60, f"a write to group {name}")
        yield cluster, master, arbiters[0]


@contextmanager
def start_groups(count):
    """Starts the cluster of start_site()."""
    with start_site(count) as (_, master, _):
        yield describe_host(f"{count} group{'s' if count > 1 else ''}", master)


@contextmanager
def start_assent_etcd():
    """Starts two nodes and an arbiter with assent-etcd."""
    with Pair(group=GROUP, **OPTIONS) as pair:
        master = pair.cluster.wait_master()
        yield describe_host("assent-etcd", master, pair.servers[master.node])


@contextmanager
def start_etcd(command):
    """Starts three members of etcd. `command` is the list that runs etcd."""
    with Etcd(command=command) as etcd:
        leader = etcd.wait_leader()
        servers = [etcd.processes[leader].pid]
        yield Node(f"etcd {etcd.version()}", servers, [], etcd.cluster[leader].directory)
