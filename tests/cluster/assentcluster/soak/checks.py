"""Checks that the cluster recovers, that its reports are true, and that it leaks nothing."""

import itertools
import os
import pathlib
import re

from .faults import switch_off
from .load import GROUPS

# This is less than startup_wait_ms, so that the check fails if the cluster needs that wait.
FAILOVER_LIMIT_S = 20
# The growth that is tolerated, because caches, write buffers and files fill and drain in cycles.
TOLERANCES = {"MiB of memory": 48, "descriptors": 24, "MiB on disk": 64}


def list_findings(node, only_local=False):
    health = node.host.ctl("check", timeout=20, limit=60).json
    others = {other["node"] for other in health["nodes"] if other["name"] != health["seen_from"]}
    return [
        finding
        for finding in health["findings"]
        if not (only_local and finding["nodes"] and others.issuperset(finding["nodes"]))
    ]


def find_objections(site, node):
    """Returns why `node` does not report a healthy cluster that survives the loss of any node."""
    if findings := [item for item in list_findings(node) if item["severity"] != "advice"]:
        return {item["id"]: item for item in findings}
    statuses = {group: site.read_status(node, group) for group in GROUPS}
    return {
        group: status.get("error") or status["reason"] or status["critical_nodes"]
        for group, status in statuses.items()
        if not status.get("tolerated_failures")
    }


def apply_remedies(site):
    """Does what `check` asks of the operator on any node."""
    for node in site.nodes:
        for finding in list_findings(node, only_local=True) if node.units["assentd"].alive else ():
            text = finding["cause"] + finding["remedy"]
            if match := re.search(r"(/var/lib/\S+) is .*remove the file", text):
                site.log(f"  removing {match[1]} on {node}, as check advises")
                site.counts["remedies"] += 1
                node.path(match[1]).unlink()
                node.systemctl("restart", "assentd")


def wait_healthy(site, node):
    attempts = itertools.count(1)

    def is_healthy():
        if objections := find_objections(site, node):
            if next(attempts) % 5 == 0:
                apply_remedies(site)
            raise ValueError(objections)
        return True

    site.wait(is_healthy, f"the recovery of {node}", interval_s=1)


def check_survival(site, witness, victim):
    """Cuts the power of `victim`. `witness` must just have reported that this is safe."""
    site.log(f"  {witness} reports redundancy, so {victim} is switched off")
    site.counts["verified reports of redundancy"] += 1
    survivors = site.list_others(victim)
    with switch_off(victim):
        # assent fails over before corosync does, and must also survive the change of the ring.
        site.wait(
            lambda: len(site.read_status(survivors[0])["view"]["members"]) <= len(survivors),
            f"corosync to lose {victim}",
        )
        site.load.wait_progress(
            survivors, FAILOVER_LIMIT_S, f"the promised survival of {survivors}"
        )


def remove_old_data(site, node):
    """Removes the directories that assent leaves to the operator."""
    names = ("aside-*", "*replaced-*", "*.removed-*", "*.old-*", "*damaged*")
    patterns = " -o ".join(f"-name '{name}'" for name in names)
    node.shell(
        f"find {' '.join(node.disk_paths)} -ignore_readdir_race \\( {patterns} \\) -prune "
        "-exec rm -rf {} +"
    )


def check_recovery(site):
    for node in site.nodes:
        wait_healthy(site, node)
    site.load.wait_progress(site.nodes, 60, "the recovery of all clients")
    site.load.read_everything()
    for node in site.nodes:
        remove_old_data(site, node)
    site.wait_in_sync()
    site.is_intact = True


def measure_resources(site):
    """Returns a dictionary that maps (owner, unit) to an amount."""
    usage = {}
    for server in site.servers:
        for name, process in server.units.items():
            if process.alive and name != "corosync":
                status = pathlib.Path(f"/proc/{process.pid}/status").read_text("ascii")
                memory_kib = int(re.search(r"RssAnon:\s*(\d+)", status)[1])
                usage[process.name, "MiB of memory"] = memory_kib >> 10
                usage[process.name, "descriptors"] = len(os.listdir(f"/proc/{process.pid}/fd"))
        for path in server.disk_paths:
            disk = os.statvfs(server.path(path))
            used_bytes = (disk.f_blocks - disk.f_bfree) * disk.f_frsize
            usage[f"{path} of {server}", "MiB on disk"] = used_bytes >> 20
    return usage


def check_resources(site, earlier):
    def measure_growth():
        growth = {key: amount - earlier[key] for key, amount in measure_resources(site).items()}
        if excess := {key: more for key, more in growth.items() if more > TOLERANCES[key[1]]}:
            raise ValueError(excess)
        return growth

    growth = site.wait(measure_growth, "the resources to return to their earlier level", 60, 2)
    for unit in TOLERANCES:
        key = max((key for key in growth if key[1] == unit), key=growth.get)
        site.log(f"largest growth: {key[0]} from {earlier[key]} by {growth[key]} {unit}")
