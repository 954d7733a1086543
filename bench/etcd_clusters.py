"""Gives the benchmarks one interface to a cluster of assent-etcd and a cluster of etcd."""

import json
import sys
from contextlib import contextmanager

from assentcluster import Build
from assentcluster.etcd import Pair
from systems import Etcd

# The default settings. The tests compare the replicas much more often.
GROUP = "\nkv {\napplication: attached\n}\n"


class Contender:
    """A running cluster. `servers` maps each node ID to the process that serves etcd's API.

    A subclass provides `name`, `find_leader()`, `get_address(node)` and `list_pids(node)`. The last
    one returns the processes of one node, or of the whole cluster if `node` is None.
    """

    def __init__(self, cluster, servers):
        self.cluster, self.servers = cluster, servers

    def find_follower(self):
        return max(set(self.servers) - {self.find_leader()})

    def run_load(self, node, arguments, timeout_s, check=True):
        """Runs peer-load on a node against that node. Returns the report.

        With `check`, exits if a request has failed.
        """
        argv = f"{arguments} -s {self.get_address(node)} -w 0 -o json".split()
        output = self.cluster[node].run(Build().program("peer-load"), *argv, timeout=timeout_s)
        report = json.loads(output.stdout)
        if check and report["first_error"]:
            sys.exit(f"'{arguments}' failed on {self.name}: {report['first_error']}")
        return report

    def run_etcdctl(self, node, arguments, check=True):
        """Runs etcdctl on a node against that node. `arguments` is a part of a shell command."""
        command = f"etcdctl --endpoints {self.get_address(node)} --command-timeout 10m {arguments}"
        return self.cluster[node].run("sh", "-c", command, timeout=660, check=check)


class AssentContender(Contender):
    name = "assent-etcd"

    def __init__(self, pair):
        super().__init__(pair.cluster, pair.servers)
        self._pair = pair

    def find_leader(self):
        return self.cluster.wait_master().node

    def get_address(self, _node):
        return "127.0.0.1:2379"

    def list_pids(self, node=None):
        if node is None:
            arbiters = [arbiter.daemon.pid for arbiter in self._pair.arbiters]
            return arbiters + [pid for node in self.servers for pid in self.list_pids(node)]
        host = self.cluster[node]
        return [process.pid for process in (self.servers[node], host.daemon, host.corosync)]


class EtcdContender(Contender):
    def __init__(self, etcd):
        super().__init__(etcd.cluster, etcd.processes)
        self._etcd, self.name = etcd, f"etcd {etcd.version()}"

    def find_leader(self):
        return self._etcd.wait_leader()

    def get_address(self, node):
        return self._etcd.address(node)

    def list_pids(self, node=None):
        return list(self._etcd.pids()) if node is None else [self.servers[node].pid]


@contextmanager
def start_assent():
    """Yields a Contender with two nodes and an arbiter."""
    with Pair(group=GROUP, token=3000) as pair:
        yield AssentContender(pair)


@contextmanager
def start_etcd(command):
    """Yields a Contender with three members. `command` is the list that runs etcd."""
    with Etcd(command=command) as etcd:
        yield EtcdContender(etcd)
