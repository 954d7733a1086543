"""Runs assent-test-application (see ../application.cc) as the attached application of a group."""

import os

from .cluster import Cluster
from .process import Process
from .wait import wait_for


class Applications:
    """Runs one test application for the group kv on each host."""

    def __init__(self, cluster: Cluster, max_pending: int = 0) -> None:
        self.cluster = cluster
        self.processes = {
            host.node: Process(
                f"application of node {host.node}",
                host.namespaces,
                self.command(host, max_pending),
                os.path.join(host.directory, "log/application.log"),
            )
            for host in cluster
        }

    def command(self, host, max_pending: int) -> list[str]:
        return [
            self.cluster.build.program("assent-test-application"),
            "/run/assent/assentd.sock",
            "kv",
            str(host.node),
            self.store(host.node),
            str(max_pending),
        ]

    def store(self, node: int) -> str:
        return os.path.join(self.cluster[node].directory, "store")

    def __getitem__(self, node: int) -> Process:
        return self.processes[node]

    def __enter__(self) -> "Applications":
        for application in self.processes.values():
            application.start()
        return self

    def __exit__(self, *_) -> None:
        for application in self.processes.values():
            if application.alive:
                application.resume()
            application.kill()

    def lines(self, node: int) -> list[tuple[int, str]]:
        """
        Returns (index, data) for each decided entry in the node's store, in order of delivery.
        """
        with open(self.store(node), encoding="utf-8") as store:
            found = [line.rstrip("\n").split("\t", 1) for line in store if "\t" in line]
        return [(int(index), text) for index, text in found]

    def check_same(self, deadline: float = 30) -> list[tuple[int, str]]:
        """Waits until all applications have all decided entries, and returns the entries.
        Fails unless all stores are equal and contain each entry once and in order.
        """
        self.cluster.wait_converged(deadline=deadline)
        stores = {node: self.lines(node) for node in self.processes}
        first, *others = stores
        for other in others:
            assert stores[other] == stores[first], f"nodes {first} and {other} differ: {stores}"
        indexes = [index for index, _ in stores[first]]
        assert indexes == sorted(set(indexes)), f"indexes are repeated or out of order: {indexes}"
        return stores[first]

    def state(self, node: int) -> str:
        # wait_for() retries after the KeyError that results if there is no status yet.
        return (self.cluster[node].status() or {})["application"]["state"]

    def wait_state(self, node: int, state: str) -> None:
        wait_for(
            lambda: self.state(node) == state, 30, f"the application of node {node} to be {state}"
        )


def write_entry(host, data: str, timeout: float = 8):
    return host.ctl("write", timeout=timeout, input=data)


def write_batch(host, written: int) -> int:
    """Makes three confirmed writes, numbered from `written`, and returns the new total.
    The daemon would not hide a repeated write, because each assentctl has its own client ID.
    """
    for _ in range(3):
        result = write_entry(host, f"write {written}", timeout=20)
        assert result.rc == 0, str(result)
        written += 1
    return written
