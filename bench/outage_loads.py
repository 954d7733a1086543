"""The measurements of `outages`. cases.Case describes the functions' arguments and results."""

import concurrent.futures
import contextlib
import random
import time

from assentcluster import wait_for
from replication_loads import choose_follower, time_cpg_deliveries, wait_for_usual_path
from systems import SERVERS, Assent, System


def start_with_default_timeouts(system):
    system.cluster.token = None
    system.start()


def list_processes(system, node):
    """Returns the processes of a host in the order in which they start."""
    corosync = [system.cluster[node].corosync] if isinstance(system, Assent) else []
    return [*corosync, system.processes[node]]


def power_off(system, *nodes):
    for node in nodes:
        system.cluster.switch.cut(node)
    for node in nodes:
        for process in reversed(list_processes(system, node)):
            process.kill()
        system.cluster[node].erase_watermarks()


def power_on(system, *nodes):
    system.cluster.switch.heal()
    for node in SERVERS:
        if node in nodes:
            for process in list_processes(system, node):
                process.start()
        elif not system.processes[node].alive:
            system.cluster.switch.cut(node)


def write(system, node, seconds):
    """Writes in an open loop. Bypasses Assent.measure(), which would wait for the dead host."""
    load = ("put", "-r", 100, "-c", 1, "--keys", 100, "-w", 0, "-d", seconds)
    return System.measure(system, *load, to=[node], cpu=False, timeout=seconds + 40)


def wait_for_write(system, node):
    def try_write():
        with contextlib.suppress(RuntimeError):
            return write(system, node, 0.1)

    wait_for(try_write, 120, f"node {node} of {system.name} to confirm a write", interval=0.02)


def wait_until_healthy(system):
    for node in SERVERS:
        wait_for_write(system, node)
    if isinstance(system, Assent):
        system.cluster.wait_corosync(SERVERS)
        wait_for_usual_path(system)


def measure_power_loss(system, seconds):
    """Measures the pause on a follower. With assent, a plain libcpg program runs there too."""
    wait_until_healthy(system)
    leader, follower = system.wait_leader(), choose_follower(system)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        report, deliveries = pool.submit(write, system, follower, seconds), None
        if isinstance(system, Assent):
            deliveries = pool.submit(time_cpg_deliveries, system.cluster[follower], seconds)
        # The random delay varies the moment relative to the heartbeats.
        time.sleep(random.uniform(1, 1.5))
        power_off(system, leader)
    power_on(system, leader)
    figures = {"pause, s": report.result()["longest_silence_us"] / 1e6}
    if deliveries:
        figures["pause of plain libcpg on the same hosts, s"] = max(deliveries.result()) / 1000
    return figures


def measure_cold_start(system, _):
    """All hosts lose power, and one follower does not return. The resolution is about 0.15 s."""
    wait_until_healthy(system)
    dead = choose_follower(system)
    survivors = [node for node in SERVERS if node != dead]
    power_off(system, *SERVERS)
    power_on(system, *survivors)
    began = time.monotonic()
    wait_for_write(system, survivors[0])
    seconds = time.monotonic() - began
    power_on(system, dead)
    return {"time to the first write, s": seconds}
