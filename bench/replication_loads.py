"""The measurements of `replication`.

Each function takes a running system and a duration in seconds, and returns {figure: value}.
"""

import concurrent.futures
import os
import statistics
import sys
import threading

from assentcluster import wait_for
from systems import SERVERS

HERE = os.path.dirname(os.path.realpath(__file__))
PLAIN_MEMBER = os.path.join(HERE, "../tests/cluster/assentcluster/plain_cpg_member.py")
LIGHT_LOAD = ("put", "-r", 50, "-n", 1000, "--keys", 1000)
DISTANCE_MS = 15


def read_counters(system):
    return [system.cluster[node].status(timeout=10)["replication"] for node in SERVERS]


def count_messages(system, path):
    return sum(node[kind][path] for node in read_counters(system) for kind in ("proposals", "acks"))


def wait_for_usual_path(system):
    """Waits until the previous measurement no longer affects the path.

    Each attempt writes, because a follower learns of the master's return to CPG only from a
    proposal.
    """

    def is_usual():
        system.cluster[SERVERS[0]].put("probe", "value")
        reasons = [node.get("reason", "") for node in read_counters(system)]
        if set(reasons) - {"", "configured"}:
            raise ValueError(reasons)
        return True

    system.cluster.wait_converged(nodes=SERVERS, deadline=60)
    wait_for(is_usual, 90, "the nodes to return to their usual path", interval=0.5)


def measure_on_usual_path(measure, system, seconds):
    wait_for_usual_path(system)
    return measure(system, seconds)


def choose_follower(system):
    return max(set(SERVERS) - {system.wait_leader()})


def measure_light_load(system, seconds):
    before = {path: count_messages(system, path) for path in ("cpg", "tcp")}
    report = system.measure(*LIGHT_LOAD, "-w", 0, "-d", seconds)
    cpg, tcp = (count_messages(system, path) - count for path, count in before.items())
    return {
        "p50, ms": report["puts"]["latency_us"]["p50"] / 1000,
        "p99, ms": report["puts"]["latency_us"]["p99"] / 1000,
        "CPU per write, ms": report["cpu_seconds_per_100k"] / 100,
        "over CPG, %": 100 * cpg / (cpg + tcp),
    }


def measure_distant_follower(system, seconds):
    """Includes the detection, because the delay begins with the load. Needs a TapSwitch."""
    node, switch = choose_follower(system), system.cluster.switch
    switch.rule("from", sender=node, delay=DISTANCE_MS)
    switch.rule("to", receiver=node, delay=DISTANCE_MS)
    figures = measure_light_load(system, seconds)
    switch.heal()
    return figures


def time_cpg_deliveries(host, seconds):
    """Returns the milliseconds that CPG takes to deliver each message of a program on `host`."""
    output = host.run(sys.executable, PLAIN_MEMBER, "other", str(seconds), timeout=seconds + 30)
    lines = [line.split() for line in output.stdout.splitlines()]
    return [float(line[1]) for line in lines if line[0] == "took"]


def measure_other_program(system, seconds):
    times = time_cpg_deliveries(system.cluster[system.wait_leader()], seconds)
    percentiles = statistics.quantiles(times, n=100, method="inclusive")
    return {"p50, ms": percentiles[49], "p99, ms": percentiles[98]}


def measure_other_program_at_peak(system, seconds):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        figures = pool.submit(measure_other_program, system, seconds)
        system.measure("put", "-n", 256, "-w", 0, "-d", seconds + 0.5)
        return figures.result()


def measure_host_loss(system, node):
    """Drops all packets of a host, which its peers cannot distinguish from a loss of power."""
    cluster, survivors = system.cluster, [other for other in SERVERS if other != node]
    timer = threading.Timer(1, cluster.switch.cut, [node])
    timer.start()
    report = system.measure(*LIGHT_LOAD, "-w", 0, "-d", 4, to=survivors, cpu=False)
    timer.join()
    cluster.switch.heal()
    cluster.wait_corosync(SERVERS)
    if report["errors"]:
        raise RuntimeError(f"requests have failed: {report['errors']}")
    return {"pause, ms": report["longest_silence_us"] / 1000}


def measure_master_loss(system, _):
    return measure_host_loss(system, system.wait_leader())


def measure_follower_loss(system, _):
    return measure_host_loss(system, choose_follower(system))
