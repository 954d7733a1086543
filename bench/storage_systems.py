"""The systems and measurements of bench/storage. Importing the module registers the systems."""

import json
import os
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from assentcluster import wait_for
from assentcluster.process import Process
from systems import CLIENT, SERVERS, STATE, SYSTEMS, Assent, AssentMachine, System

HERE = os.path.dirname(os.path.realpath(__file__))
ROWS = 20_000


class SqliteInC(AssentMachine):
    name = "c"
    rows = ROWS
    tuning = "SQLite through libassent-sqlite"

    def __init__(self, tls: bool = False) -> None:
        # dqlite does not encrypt its connections.
        Assent.__init__(self, False)
        self.replicas: dict[int, Process] = {}
        self.load = [self.cluster.build.program("assent-bench"), "-g", self.group]

    def get_command(self) -> list[str]:
        return [self.cluster.build.program("sqlite-rows-c")]

    def start_replicas(self) -> None:
        argv = [*self.get_command(), self.group, STATE, str(self.rows)]
        environment = self.cluster.build.python_environment()
        for node in SERVERS:
            host = self.cluster[node]
            log = os.path.join(host.directory, "log/replica.log")
            self.replicas[node] = Process(
                f"replica {node}", host.namespaces, argv, log, environment
            )
            self.replicas[node].start()

    def measure_rate(self, clients: int, seconds: float) -> float:
        report = self.measure("put", "-n", clients, "-c", clients, "-w", 0.3, "-d", seconds)
        return float(report["per_second"])


class SqliteInCpp(SqliteInC):
    name = "c++"

    def get_command(self) -> list[str]:
        return [self.cluster.build.program("sqlite-rows-cpp")]


class SqliteInPython(SqliteInC):
    name = "python"

    def get_command(self) -> list[str]:
        return [sys.executable, f"{HERE}/sqlite_rows.py"]


class LargeSqlite(SqliteInC):
    name = "large"
    rows = 10 * ROWS


class Dqlite(System):
    name = "dqlite"
    port = 9001
    program = [sys.executable, f"{HERE}/dqlite.py"]

    def start(self) -> None:
        for node in SERVERS:
            self.run(node, [*self.program, "serve", str(node), self.address(node), STATE])
        addresses = [self.address(node) for node in SERVERS]
        self.cluster[CLIENT].run(*self.program, "create", str(ROWS), *addresses, timeout=120)

    def leader(self) -> int:
        return int(SERVERS[0])

    def measure_rate(self, clients: int, seconds: float) -> float:
        arguments = map(str, ("load", ROWS, self.address(self.leader()), clients, seconds))
        return float(
            json.loads(self.cluster[CLIENT].run(*self.program, *arguments, timeout=90).stdout)
        )


_SYSTEMS: list[Any] = [SqliteInC, SqliteInCpp, SqliteInPython, LargeSqlite, Dqlite]
SYSTEMS.update((system.name, system) for system in _SYSTEMS)


def measure_rates(system: Any, seconds: float) -> dict[str, float]:
    return {
        "one client": system.measure_rate(1, seconds),
        "64 clients": system.measure_rate(64, seconds),
    }


def measure_pauses(system: Any, seconds: float) -> dict[str, float]:
    """Writes at a steady rate while a follower is rebuilt, which also starts a comparison."""
    master = system.wait_leader()
    node = master % len(SERVERS) + 1
    host = system.cluster[node]

    def write() -> float:
        report = system.measure("put", "-r", 100, "-n", 100, "-d", seconds, to=[master], cpu=False)
        return float(report["puts"]["latency_us"]["max"]) / 1000

    undisturbed = write()
    system.replicas[node].kill()
    shutil.rmtree(host.namespaces.path(STATE))
    with ThreadPoolExecutor() as pool:
        slowest = pool.submit(write)
        system.replicas[node].start()
        slowest.result()
    wait_for(
        lambda: host.ctl("status", group=system.group).json["application"]["compared_index"],
        120,
        "a comparison of the rebuilt store",
    )
    return {"without a rebuild": undisturbed, "during a rebuild": slowest.result()}
