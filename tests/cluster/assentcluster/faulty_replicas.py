"""Runs the replicas of faulty_service.py on a cluster."""

import importlib
import os
import re
from contextlib import ExitStack, contextmanager

from . import example
from .arbiters import Arbiters
from .build import PROGRAMS
from .etcd import logged


class FaultyService:
    """The replicas of faulty_service.py on a running cluster, and a client for each node."""

    def __init__(self, cluster, replicas, stack):
        self.cluster, self.replicas = cluster, replicas
        example.python_binding(cluster.build)
        self.api = importlib.import_module("assent.machine")
        self.clients = {
            host.node: stack.enter_context(
                self.api.Client(object, "kv", address=host.unix_socket, timeout=20)
            )
            for host in cluster
        }

    def find_follower(self):
        return self.cluster.others(self.cluster.wait_master().node)[0]

    def search_logs(self, pattern):
        logs = "".join(logged(process) for process in self.replicas.by_node.values())
        return re.findall(pattern, logs)

    def list_findings(self, host):
        return [finding["id"] for finding in host.ctl("check", limit=30).json["findings"]]


@contextmanager
def start_faulty_service(prepare=lambda cluster: None, has_arbiter=False, **options):
    with ExitStack() as stack:
        size = 2 if has_arbiter else 3
        cluster = stack.enter_context(example.attached_cluster(size=size, **options))
        if has_arbiter:
            cluster.write_assent_conf(f"{Arbiters.conf(1)}\n{cluster.assent}")
            arbiters = stack.enter_context(Arbiters(cluster, 1))
        prepare(cluster)
        program = os.path.join(PROGRAMS, "faulty_service.py")
        replicas = example.Example(
            cluster,
            "faulty",
            lambda directory: ["/usr/bin/python3", program, directory],
            env=cluster.build.python_environment(),
        )
        stack.enter_context(replicas)
        master = cluster.start()
        if has_arbiter:
            arbiters.start(master)
            arbiters.wait_agreed()
        replicas.wait_healthy()
        yield FaultyService(cluster, replicas, stack)
