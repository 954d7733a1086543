"""The operations of the test matrix in which one disk silently loses confirmed writes.

They follow the conventions of operations.py. Most of them switch off the hosts that could reveal
the loss by themselves, so that one node has the only intact copy and the only record of the writes.
"""

import copy
import os
import pathlib
import re
import time
from contextlib import contextmanager

from ..wait import wait_for
from .checks import check_replicas
from .deployment import DEADLINE_S
from .disks import ARBITER_DISK, LEDGER_DISK
from .operations import (
    add_other_nodes,
    copy_disks,
    erase,
    list_restore_options,
    recover_survivor,
    restore_disks,
    write_without,
)

ARBITER_FILE = f"{ARBITER_DISK}/assent-arbiter/records"
BLOCK_BYTES = 4096
NODE_SETTINGS = ("/etc/corosync", "/etc/assent")
# The reasons with which a node refuses to become master because it or another host lacks writes.
DISTRUST = "has booted|have just started|reverted or damaged|has the latest confirmed writes"


def write_on_two_disks(deployment, host):
    """Confirms writes that reach only `host` and one other node, and cuts all power.

    Returns that other node, and the list of the remaining nodes.
    """
    holder, *outdated = deployment.list_others(host)
    deployment.cut_power(*outdated, *deployment.arbiters)
    deployment.write_round([host, holder])
    # No later entry records that this write was confirmed.
    deployment.add_key(host)
    deployment.cut_power(host, holder)
    return holder, outdated


def list_used_segments(host):
    segments = sorted(pathlib.Path(host.namespaces.path(LEDGER_DISK)).glob("kv/segment-*"))
    # A segment that is reserved for later entries has only its header.
    return [path for path in segments if path.read_bytes()[BLOCK_BYTES:].strip(b"\0")]


def destroy_last_block(deployment, host, path):
    """Overwrites the last block that is not empty in a file of `host`, which is switched off."""
    offset = (len(path.read_bytes().rstrip(b"\0")) - 1) // BLOCK_BYTES * BLOCK_BYTES
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(b"?" * BLOCK_BYTES)
    deployment.disks[host].sync()
    deployment.log(f"destroyed the block at offset {offset} of {path.name}")


def wait_for_quiet_ledger(deployment, host):
    """Waits for the entries that follow a write within a second, such as a subscriber's position.
    If `host` confirmed one of them alone, no other node would have an intact copy.
    """
    first_seen = {}

    def is_quiet():
        now = time.monotonic()
        return now - first_seen.setdefault(host.indexes()["last"], now) > 1.5

    deployment.wait(is_quiet, "the ledger to stop growing")


def wait_for_distrust(deployment, host, reasons=DISTRUST):
    def is_refusing():
        status = host.status()
        assert not status["can_write"], f"node {host.node} can write without the intact copy"
        if not re.search(reasons, status["reason"]):
            raise ValueError(status["reason"])
        return True

    deployment.wait(is_refusing, f"node {host.node} to wait for the intact copy")


@contextmanager
def start_without_holder(deployment, hosts, reasons=DISTRUST):
    """Starts `hosts`, which would have a quorum. The block must bring back the intact copy."""
    nodes = sorted(host.node for host in hosts)
    with deployment.watch_return(*hosts):
        deployment.start(*hosts)
        deployment.wait(lambda: hosts[0].status()["view"]["members"] == nodes, "the membership")
        wait_for_distrust(deployment, hosts[0], reasons)
        yield


# ---- The intact copy survives


def revert_node_that_boots_first(deployment, host):
    copy_disks(deployment, host)
    holder, outdated = write_on_two_disks(deployment, host)
    restore_disks(deployment, host)
    with start_without_holder(deployment, [host, *outdated]):
        deployment.start(holder)


def revert_node_that_boots_last(deployment, host):
    """The intact node is already running, but cannot be elected without the reverted one."""
    holder, *outdated = deployment.list_others(host)
    copy_disks(deployment, host)
    deployment.cut_power(*outdated)
    deployment.write_round([host, holder])
    wait_for_quiet_ledger(deployment, host)
    deployment.cut_power(holder)
    if deployment.arbiters.all:
        deployment.wait(lambda: host.status()["in_sync"] == [host.node], "the node to be excluded")
    deployment.cut_power(host)
    restore_disks(deployment, host)
    deployment.start(holder)
    deployment.wait_reported(holder, "no-writes")
    # A booting node reaches the arbiter before corosync has merged the nodes. This prolongs that.
    for late in [host, *outdated]:
        deployment.cluster.switch.cut(late.node, peer=holder.node)
    with start_without_holder(deployment, [host, *outdated]):
        deployment.cluster.switch.heal()


def revert_node_to_before_join(deployment, host):
    """Returns `host` and its settings to a time before the running nodes joined it."""
    recover_survivor(deployment, host)
    copy_disks(deployment, host)
    host.run("sh", "-ec", f"mkdir /run/settings; cp -a {' '.join(NODE_SETTINGS)} /run/settings")
    add_other_nodes(deployment, host)
    deployment.write_round()
    deployment.cut_power(host)
    write_without(deployment, host)
    restore_disks(deployment, host)
    erase(host, *NODE_SETTINGS)
    host.run("sh", "-ec", "cp -a /run/settings/* /etc; rm -r /run/settings")
    with deployment.watch_return(host):
        deployment.start(host)


def destroy_last_ledger_block(deployment, host):
    # This keeps the segment's header out of the last block.
    deployment.put(host, "ballast", "x" * BLOCK_BYTES)
    holder, outdated = write_on_two_disks(deployment, host)
    destroy_last_block(deployment, host, list_used_segments(host)[-1])
    with start_without_holder(deployment, [host, *outdated]):
        deployment.start(holder)


def truncate_last_segment(deployment, host):
    holder, outdated = write_on_two_disks(deployment, host)
    os.truncate(list_used_segments(host)[-1], 2 * BLOCK_BYTES)
    with deployment.watch_return(host, *outdated):
        deployment.start(host, *outdated)
        deployment.wait_reported(host, "ledger-damaged")
        deployment.start(holder)


def damage_obsolete_record(deployment, host):
    """The group opens without a peer, because the application does not need the first record."""
    deployment.compact_ledgers()
    deployment.kill(*deployment.hosts)
    with open(list_used_segments(host)[0], "r+b") as file:
        file.seek(2 * BLOCK_BYTES)
        file.write(b"????")
    deployment.start(host)
    deployment.wait(lambda: host.indexes()["last"], "the group to open")
    deployment.start(*deployment.hosts)


def write_without_and_cut_power(deployment, host):
    """Leaves `host` outdated, and all other hosts switched off. Returns the other nodes.

    `host` itself does not boot, so that only the arbiter can keep it from becoming master.
    """
    others = deployment.list_others(host)
    deployment.kill(host)
    write_without(deployment, host)
    deployment.cut_power(*others, *deployment.arbiters)
    return others


def destroy_last_arbiter_block(deployment, host):
    [arbiter] = deployment.arbiters
    others = write_without_and_cut_power(deployment, host)
    destroy_last_block(deployment, arbiter, pathlib.Path(arbiter.namespaces.path(ARBITER_FILE)))
    refusals = "reverted or damaged|has the latest confirmed writes"
    with start_without_holder(deployment, [host], refusals):
        deployment.start(*others)


def revert_arbiter(deployment, host):
    [arbiter] = deployment.arbiters
    records = pathlib.Path(arbiter.namespaces.path(ARBITER_FILE))
    arbiter.daemon.pause()
    old_records = records.read_bytes()
    arbiter.daemon.resume()
    others = write_without_and_cut_power(deployment, host)
    records.write_bytes(old_records)
    deployment.disks[arbiter].sync()
    with start_without_holder(deployment, [host], "have just started"):
        deployment.start(*others)


# ---- The intact copy returns too late


def check_quarantine_reported(host):
    findings = host.ctl("check", timeout=20).json["findings"]
    assert "data-quarantined" in [finding["id"] for finding in findings], findings


def lose_writes_after_wait(deployment, host):
    """The wait expires, and both sides confirm writes. The operator restores the lost side."""
    [save_quarantine] = deployment.operator.steps("Data was quarantined", 1)
    [accept_loss] = deployment.operator.steps("Lost writes", 1)
    copy_disks(deployment, host)
    surviving_contents = copy.deepcopy(deployment.contents)
    holder, outdated = write_on_two_disks(deployment, host)
    lost_contents, deployment.contents = deployment.contents, surviving_contents
    restore_disks(deployment, host)
    deployment.start(host, *outdated)
    wait_for(lambda: host.status()["can_write"], 2 * DEADLINE_S, "the wait to expire", interval=0.2)
    for other in [host, *outdated]:
        deployment.application.wait_ready(other)
    deployment.write_round([host, *outdated])

    deployment.start(holder)
    assert holder.daemon.wait_exit(DEADLINE_S) == 1, "the holder has not quarantined its data"
    deployment.start(holder)
    for other in deployment.hosts:
        deployment.wait_reported(other, "data-lost")
    deployment.wait(
        lambda: holder.status()["application"]["state"] == "healthy", "the holder to resynchronize"
    )
    check_quarantine_reported(holder)
    backup = pathlib.Path(deployment.operator.backups(), "quarantined.snapshot")
    if deployment.application.has_store:
        save_quarantine(holder)
    else:
        advice = holder.ctl("backup", "--quarantined", backup).err.split("'")[1]
        assert holder.ctl(*advice.split()[3:]).rc == 0
    assert "data-lost" in deployment.list_problems(host)
    accept_loss(host)
    deployment.wait_healthy()
    check_replicas(deployment)
    if not deployment.application.has_store:
        return

    deployment.contents = lost_contents
    host.restore(backup, *list_restore_options(deployment))
    backup.unlink()


def resume_lone_master(deployment, host):
    """The frozen `host` is a snapshot with memory, and a clone continues in its place. After a
    compaction, `host` resumes and confirms a write before it reaches any other host.
    """
    [other] = deployment.list_others(host)
    [accept_loss] = deployment.operator.steps("Lost writes", 1)

    def wait_for_status(member, field, value):
        for group in ("kv", "_settings"):
            deployment.wait(
                lambda group=group: member.ctl("status", group=group).json[field] == value,
                f"{field} of {group} to be {value}",
            )

    deployment.cut_power(other)
    write_without(deployment, other)
    wait_for_status(host, "in_sync", [host.node])
    with deployment.freeze(host):
        deployment.cluster.switch.unplug(host.node)
        with deployment.run_clone(host):
            deployment.start(other)
            wait_for_status(other, "tolerated_failures", 1)
        write_without(deployment, host)
        deployment.compact_ledgers([other])
    deployment.application.put(host, "lost", "x")
    deployment.cluster.switch.heal()

    # The daemon exits for the quarantine, and perhaps first because of the rollback.
    def has_rejoined():
        deployment.start(host)
        return other.status()["tolerated_failures"] == 1

    deployment.wait(has_rejoined, "the resumed node to rejoin")
    for member in deployment.hosts:
        deployment.wait_reported(member, "data-lost")
    check_quarantine_reported(host)
    assert not other.ctl("status", group="_settings").json["losses"], "an idle group lost nothing"
    accept_loss(other)


OPERATIONS = {
    operation.__name__: operation
    for operation in (
        revert_node_that_boots_first,
        revert_node_that_boots_last,
        revert_node_to_before_join,
        destroy_last_ledger_block,
        truncate_last_segment,
        damage_obsolete_record,
        destroy_last_arbiter_block,
        revert_arbiter,
        lose_writes_after_wait,
        resume_lone_master,
    )
}
ARBITER_OPERATIONS = {"destroy_last_arbiter_block", "revert_arbiter", "resume_lone_master"}
# The value of startup_wait_ms for a cell that has only this operation. Other cells use the default.
STARTUP_WAITS = {
    "revert_node_that_boots_first": "600000",
    "revert_node_that_boots_last": "600000",
    "destroy_last_ledger_block": "600000",
    "truncate_last_segment": "1000",
    "destroy_last_arbiter_block": "1000",
    "revert_arbiter": "600000",
    "lose_writes_after_wait": "1000",
}
