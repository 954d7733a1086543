"""Runs the replicas of tenant_service.py on a cluster."""

import importlib
import os
from contextlib import ExitStack, contextmanager

from . import example
from .build import PROGRAMS
from .process import Process
from .wait import wait_for

PROGRAM = os.path.join(PROGRAMS, "tenant_service.py")
DEADLINE_S = 30


class Tenants:
    """`api` is the module assent.machine, and `classes` is the module of the service."""

    def __init__(self, cluster, replicas, stack):
        self.cluster, self.replicas, self.stack = cluster, replicas, stack
        self.api = example.python_binding(cluster.build, "assent.machine")
        self.classes = importlib.import_module("assentcluster.tenant_service")

    def open_client(self, node, cls=object, timeout=DEADLINE_S):
        address = self.cluster[node].unix_socket
        return self.stack.enter_context(
            self.api.Client(cls, "kv", address=address, timeout=timeout)
        )

    def find_follower(self):
        return self.cluster.others(self.cluster.wait_master().node)[0]

    def start_release(self, node, name, crashes=False):
        """Replaces the replica of `node`, and returns the new process."""
        process = self.replicas.by_node[node]
        if crashes:
            process.kill()
        elif process.alive:
            assert process.stop() == 0, process.log_tail(5)
        process.argv[-1] = name
        process.start()
        return process

    def deploy(self, node, name, crashes=False):
        """Like start_release(), but waits until the replica is ready."""
        self.start_release(node, name, crashes)
        self.wait_logged(node, "is ready")
        self.replicas.wait_healthy([node])

    def expect_refusal(self, node, name, text, crashes=False):
        assert self.start_release(node, name, crashes).wait_exit(DEADLINE_S) == 78
        assert text in self.read_log(node), self.read_log(node)

    def read_log(self, node):
        """Returns the output of the replica since its last start."""
        return "".join(self.replicas.by_node[node].log_tail(0)).rpartition("---- ")[2]

    def wait_logged(self, node, text):
        wait_for(lambda: text in self.read_log(node), DEADLINE_S, f"replica {node} to log '{text}'")

    def run_ctl(self, node, *arguments, code=0, **options):
        result = self.cluster[node].ctl(*arguments, **{"timeout": DEADLINE_S, **options})
        assert result.rc == code, str(result)
        return result

    def start_process(self, node, name, *argv):
        host = self.cluster[node]
        process = Process(name, host.namespaces, list(argv), f"{host.directory}/log/{name}.log")
        self.stack.callback(process.kill)
        process.start()
        return process


@contextmanager
def start_tenants(environment=None, release="Release1", nodes=None, **options):
    """Yields a Tenants. If `nodes` is given, only the replicas of those nodes are started."""
    with example.attached_cluster(**options) as cluster, ExitStack() as stack:
        replicas = example.Example(
            cluster,
            "tenants",
            lambda directory: ["/usr/bin/python3", PROGRAM, directory, release],
            env=cluster.build.python_environment() | (environment or {}),
        )
        nodes = nodes or list(replicas.by_node)
        stack.push(replicas)
        for node in nodes:
            replicas.by_node[node].start()
        cluster.start()
        tenants = Tenants(cluster, replicas, stack)
        for node in nodes:
            tenants.wait_logged(node, "is ready")
        replicas.wait_healthy(nodes)
        yield tenants
