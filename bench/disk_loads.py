"""The measurements of `disks`. cases.Case describes the functions' arguments and results."""

import os
import resource
import sys

from assentcluster import wait_for
from assentcluster.process import Process
from systems import SERVERS, STATE, Assent

SERVICE = os.path.join(os.path.dirname(os.path.realpath(__file__)), "python_service.py")
RECORDS = 500_000
PYTHON_TIMEOUT_S = 300


def write(system, seconds, *arguments, warm_up_s=0):
    """Returns the client's report. Raises RuntimeError if a write has failed."""
    report = system.measure("put", *arguments, "-w", warm_up_s, "-d", seconds)
    if report["errors"]:
        raise RuntimeError(f"writes to {system.name} have failed: {report['first_error']}")
    return report


def write_and_count(system, seconds, *arguments):
    """Returns the latencies in microseconds, and the figures for the wear of the leader's disk."""
    disk = system.disks[system.wait_leader()]
    before = disk.read_counters()
    report = write(system, seconds, *arguments, "--keys", 100)
    flushes, size = (
        (new - old) / report["operations"] for new, old in zip(disk.read_counters(), before)
    )
    wear = {"flushes per write": flushes, "KiB per write": size / 1024}
    return report["puts"]["latency_us"], wear


def measure_light_writes(system, seconds):
    latency_us, wear = write_and_count(system, seconds, "-r", 50, "--value-size", 4096)
    return {f"{name}, ms": latency_us[name] / 1000 for name in ("p50", "p99")} | wear


def start_and_age(system):
    system.start()
    system.warm_up()


def measure_writes_to_many_keys(system, seconds):
    latency_us = write(system, seconds, "-r", 50, "--value-size", 16384)["puts"]["latency_us"]
    return {f"{name}, ms": latency_us[name] / 1000 for name in ("p50", "p99", "max")}


def measure_sporadic_writes(system, seconds):
    return write_and_count(system, seconds, "-r", 1, "-c", 1)[1]


def measure_heavy_writes(system, seconds):
    loads = {"64 clients": ("-n", 64, "-c", 64), "256 outstanding": ("-n", 256)}
    return {
        name: write(system, seconds, *arguments, "--keys", 10_000, warm_up_s=0.3)["per_second"]
        for name, arguments in loads.items()
    }


def measure_lone_write(system, seconds):
    report = write(system, seconds, "-n", 1, warm_up_s=0.3)
    figures = {"p50, ms": report["puts"]["latency_us"]["p50"] / 1000}
    if system.replication == "cpg":
        proposals = report["proposals"]
        figures["over CPG, %"] = 100 * proposals["cpg"] / sum(proposals.values())
    return figures


def start_python_service(system):
    """Starts an AssentMachine with the replicas of python_service.py instead of its own."""
    Assent.start(system)
    for node in SERVERS:
        host = system.cluster[node]
        system.replicas[node] = Process(
            f"replica of node {node}",
            host.namespaces,
            [sys.executable, SERVICE, "serve", system.group, STATE],
            os.path.join(host.directory, "log/replica.log"),
            host.build.python_environment(),
        )
        system.replicas[node].start()
    system.wait_started()


def run_python_client(system, action, *arguments):
    """Runs python_service.py on the master's host, and returns its output."""
    host = system.cluster[system.wait_leader()]
    argv = [sys.executable, SERVICE, action, system.group, *map(str, arguments)]
    environment = os.environ | host.build.python_environment()
    return host.namespaces.run(argv, timeout=PYTHON_TIMEOUT_S, env=environment).stdout


def read_resident_mib(process):
    with open(f"/proc/{process.pid}/statm") as file:
        return int(file.read().split()[1]) * resource.getpagesize() / 2**20


def start_with_records(system):
    start_python_service(system)
    run_python_client(system, "fill", RECORDS)
    system.filled_mib = read_resident_mib(system.replicas[system.wait_leader()])


def measure_loading(system, _):
    """Restarts a follower's replica, which writes a checkpoint when it stops."""
    node = max(set(SERVERS) - {system.wait_leader()})
    host, replica = system.cluster[node], system.replicas[node]

    def is_healthy():
        system.check_alive()
        return host.ctl("status", group=system.group).json["application"]["state"] == "healthy"

    if status := replica.stop(PYTHON_TIMEOUT_S):
        raise RuntimeError(f"{replica.name} exited with status {status}: {replica.log_tail(1)}")
    replica.start()
    wait_for(is_healthy, PYTHON_TIMEOUT_S, f"{replica.name} to load its checkpoint", interval=0.5)
    return {
        "CPU time, s": replica.cpu_s(),
        "MiB afterwards": read_resident_mib(replica),
        "MiB before the first restart": system.filled_mib,
    }
