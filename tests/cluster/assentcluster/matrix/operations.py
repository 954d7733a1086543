"""The operations of the test matrix, which follow the runbook where it has a procedure.

An operation receives a healthy Deployment and the host of its master, which is the node that it
affects most. It leaves all nodes running, so that any other operation can follow. It does not write
after the repair, because the first checks need an idle cluster.
"""

import copy
import os
import pathlib
import shutil
import time
from contextlib import suppress

from .. import jobs, small_disk
from ..installation import NOBODY
from ..wait import wait_for
from .checks import check_replicas
from .deployment import DEADLINE_S
from .disks import APPLICATION_DISK, DISK_BYTES, LEDGER_DISK, NODE_DISKS

YEAR_S = 365 * 86400
# The TTL of a lease that is running when an operation begins.
TTL_S = 5


def erase(host, *disks):
    host.run("find", *disks, "-mindepth", "1", "-delete", timeout=DEADLINE_S)


def wait_for_failover(deployment, host):
    """Waits for another master, so that the ledger's last entry is not a client's write."""
    nodes = [other.node for other in deployment.list_others(host)]
    deployment.cluster.wait_master(nodes, DEADLINE_S)


def write_without(deployment, host):
    """Writes while `host` is down."""
    wait_for_failover(deployment, host)
    deployment.write_round(deployment.list_others(host))


def write_and_take_fencing_number(deployment):
    """Gives clients results that the following return to a backup forgets."""
    deployment.write_round()
    deployment.take_fencing_number(deployment.change_master())


# ---- One node


def restart(deployment, host):
    deployment.start_lease(host, TTL_S)
    for restarted in [host, *deployment.list_others(host)]:
        with deployment.watch_return(restarted):
            jobs.restart(deployment.operator, restarted, "assentd")
            deployment.stop_replica(restarted)
            deployment.start(restarted)
    jobs.restart(deployment.operator, host, "corosync")


def drain(deployment, host):
    """Drains the master, which is refused while another voter is down, and cuts its power."""
    drain_node = deployment.operator.steps("Restart", 4)[0]
    other_voter = [*deployment.arbiters, *deployment.list_others(host)][0]
    other_voter.daemon.kill()
    deployment.wait(
        lambda: host.status()["tolerated_failures"] == 0, "the loss of a voter to be noticed"
    )
    refusal = host.ctl("node", "drain", timeout=3, as_json=False, limit=DEADLINE_S)
    assert refusal.rc == 106 and "would stop group kv" in refusal.err, str(refusal)
    assert host.status()["master"] == host.node, "the refused command has moved the master"

    deployment.start(*deployment.hosts)
    with deployment.run_clients(deployment.hosts, deployment.add_key, interval_s=0.1):
        for _ in range(2):
            drain_node(host)
            assert host.status()["master"] != host.node
    deployment.cut_power(host)
    write_without(deployment, host)
    with deployment.watch_return(host):
        deployment.start(host)


def miss_revocation(deployment, host):
    """Withdraws a user's permission while the master cannot read the cluster's settings."""
    other = deployment.list_others(host)[0]

    def is_served():
        return (
            host.run(*NOBODY, host.build.program("assentctl"), "status", check=False).returncode
            == 0
        )

    other.change_settings("kv.status=nobody")
    with host.block_settings():
        deployment.wait(is_served, "the user to be served")
        if deployment.find_master() != host:
            deployment.change_master(host)
        result = other.ctl("config", "set", "--yes", "--unset", "kv.status", limit=DEADLINE_S)
        assert result.rc == 113, str(result)
        deployment.wait(lambda: not is_served(), "the user to be refused")
        deployment.wait_reported(host, "no-status")
        deployment.write_round()


def lose_application_directory(deployment, host):
    deployment.compact_ledgers()
    deployment.replicas[host].kill()
    wait_for_failover(deployment, host)
    shutil.rmtree(host.namespaces.path(deployment.application.directory))
    with deployment.watch_return(host):
        deployment.start(host)


def damage_file(deployment, host):
    """Overwrites the middle of the application's largest data file, which must then be kept."""
    deployment.compact_ledgers()
    deployment.stop_replica(host)
    directory = pathlib.Path(host.namespaces.path(deployment.application.directory))
    directory /= deployment.application.store_subdirectory
    files = (file for file in directory.iterdir() if file.is_file() and "RESERVE" not in file.name)
    path = max(files, key=os.path.getsize)
    with open(path, "r+b") as file:
        file.seek(os.path.getsize(path) // 2)
        file.write(b"?" * 16384)
    damaged_bytes = path.read_bytes()
    deployment.log(f"damaged {path.name}")
    with deployment.watch_return(host):
        deployment.start(host)
        if deployment.application.verifies_in_background:
            replica = deployment.replicas[host]
            wait_for(lambda: not replica.alive, 60, f"{replica.name} to find the damage")
            deployment.start(host)
    kept_files = filter(os.path.isfile, directory.parent.rglob(f"{path.name}*"))
    assert any(
        kept != path and kept.read_bytes() == damaged_bytes for kept in kept_files
    ), f"the damaged file {path.name} was not set aside"


def lose_disk(deployment, host):
    """Loses the ledger's disk. An attached application keeps its store, which is then too new."""
    move_away, start = deployment.operator.steps("A disk is lost", 2)
    deployment.compact_ledgers()
    deployment.kill(host)
    erase(host, LEDGER_DISK)
    write_without(deployment, host)
    with deployment.watch_return(host):
        move_away(host)
        deployment.start_application(host)
        start(host)


def replace_node(deployment, host):
    jobs.adopt_cluster(deployment.operator)
    deployment.cut_power(host)
    erase(host, APPLICATION_DISK)
    write_without(deployment, host)
    deployment.operator.names["alpha"] = deployment.list_others(host)[0]
    with deployment.watch_return(host):
        deployment.start_application(host)
        jobs.replace_node(deployment.operator, host)


# ---- Groups


def add_and_remove_group(deployment, host):
    """Adds a group under load, and removes it while `host` is down. The name is then used again."""
    add, remove = deployment.operator.steps("Add or remove a group", 2)
    other = deployment.list_others(host)[0]
    jobs.adopt_cluster(deployment.operator)
    deployment.start_lease(host, TTL_S)
    with deployment.run_clients(deployment.hosts, deployment.add_key, interval_s=0.1):
        add(other)
    assert host.ctl("put", "job", "old", group="jobs", timeout=DEADLINE_S).rc == 0
    deployment.cut_power(host)
    write_without(deployment, host)
    deployment.wait(
        lambda: host.node not in other.status()["view"]["members"], "corosync to lose the node"
    )
    remove(other, words={"jobs": "jobs --yes"})
    with deployment.watch_return(host):
        deployment.start(host)
    add(host)
    assert host.ctl("get", "job", group="jobs", timeout=DEADLINE_S).rc == 105
    remove(host, words={"jobs": "jobs --yes"})


# ---- Backups and recovery


def declare_minimum_if_needed(deployment, host):
    """Gives the highest fencing number, as the runbook requires if a clock was ever far ahead."""
    if deployment.was_clock_ahead:
        option = f"--min-fencing-number {deployment.fencing_number}"
        deployment.operator.run(host, f"assentctl repair new-history --yes {option}\n")


def copy_disks(deployment, *hosts):
    """Copies the disks of running hosts, as a hypervisor does."""
    with deployment.pause(*hosts):
        for host in hosts:
            host.run("mkdir", "/run/copy")
            host.run("cp", "-a", *NODE_DISKS, "/run/copy", timeout=DEADLINE_S)


def restore_disks(deployment, *hosts):
    """Returns the disks of stopped hosts to their copies."""
    for host in hosts:
        erase(host, *NODE_DISKS)
        host.run("sh", "-ec", "cp -a /run/copy/* /var/lib; rm -r /run/copy", timeout=DEADLINE_S)
        deployment.disks[host].sync()


def revert_disks(deployment, *hosts):
    deployment.kill(*hosts)
    restore_disks(deployment, *hosts)


def roll_back_one_node(deployment, host):
    copy_disks(deployment, host)
    write_and_take_fencing_number(deployment)
    revert_disks(deployment, host)
    with deployment.watch_return(host):
        deployment.start(host)


def accept_loss_if_remembered(deployment):
    """Follows the runbook if an arbiter has saved a confirmed write that no node has."""
    [accept_loss] = deployment.operator.steps("Lost writes", 1)

    def is_waiting():
        return all(host.status()["lacks_confirmed_writes"] for host in deployment.hosts)

    deployment.wait(
        lambda: is_waiting() or deployment.hosts[0].status()["can_write"],
        "the group to resume or to report the loss",
    )
    if is_waiting():
        assert deployment.arbiters, "no host can remember the lost writes"
        accept_loss(max(deployment.hosts, key=lambda host: host.indexes()["last"]))


def roll_back_all_nodes(deployment, host):
    [declare_history] = deployment.operator.steps("All disks were rolled back", 1)
    deployment.start_lease(host, TTL_S)
    copy_disks(deployment, *deployment.hosts)
    saved_contents = copy.deepcopy(deployment.contents)
    write_and_take_fencing_number(deployment)
    revert_disks(deployment, *deployment.hosts)
    deployment.contents = saved_contents
    with deployment.watch_return(*deployment.hosts):
        deployment.start(*deployment.hosts)
        accept_loss_if_remembered(deployment)
    declare_history(host)
    declare_minimum_if_needed(deployment, host)


def back_up_and_write(deployment, host):
    """Makes a backup and further writes. Returns the file and the contents that it holds."""
    deployment.start_lease(host, TTL_S)
    backup = deployment.list_others(host)[0].back_up()
    saved_contents = copy.deepcopy(deployment.contents)
    write_and_take_fencing_number(deployment)
    return backup, saved_contents


def list_restore_options(deployment):
    return ["--force=lasting-leases"] if deployment.application.counts_all_leases_as_locks else []


def restore_backup(deployment, host):
    backup, deployment.contents = back_up_and_write(deployment, host)
    if options := list_restore_options(deployment):
        assert "3600 s" in host.try_restore(backup).err
    host.restore(backup, *options)


def restore_without_one_node(deployment, host):
    """`host` returns after the restore with its old data, which it must replace by itself."""
    backup, saved_contents = back_up_and_write(deployment, host)
    deployment.cut_power(host)
    write_without(deployment, host)
    other = deployment.list_others(host)[0]
    deployment.wait(lambda: host.node not in other.corosync_view()[1], "corosync to lose the node")
    deployment.contents = saved_contents
    other.restore(backup, *list_restore_options(deployment))
    with deployment.watch_return(host):
        deployment.start(host)


def restore_with_interruptions(deployment, host):
    """Kills one attempt before and one during the switch, and cuts all power during the third."""
    backup, saved_contents = back_up_and_write(deployment, host)
    options = list_restore_options(deployment)
    assert jobs.start_restore(host, backup, options, last_step=2).wait_exit(DEADLINE_S) != 0
    deployment.wait_healthy()
    check_replicas(deployment)
    deployment.contents = saved_contents

    def count_retired_nodes():
        return sum(other.status()["restoring"] for other in deployment.hosts)

    jobs.interrupt_restore(host, backup, options, count_retired_nodes)
    everyone = len(deployment.hosts)
    # The remaining nodes may have resumed writes, which only they can save.
    saver = next((other for other in deployment.hosts if not other.status()["restoring"]), host)
    jobs.interrupt_restore(saver, backup, options, lambda: count_retired_nodes() == everyone)
    deployment.cut_power(*deployment.hosts, *deployment.arbiters)
    with deployment.watch_return(*deployment.hosts):
        deployment.start(*deployment.hosts)
        other = deployment.list_others(host)[0]
        deployment.wait(lambda: len(other.status()["view"]["members"]) == everyone, "all nodes")
        deployment.wait_reported(other, "no-writes")
        other.restore(backup, *options)


def restore_after_losing_all_disks(deployment, host):
    backup, deployment.contents = back_up_and_write(deployment, host)
    deployment.kill(*deployment.hosts)
    for erased in deployment.hosts:
        erase(erased, *NODE_DISKS)
    with deployment.watch_return(*deployment.hosts):
        deployment.start(*deployment.hosts)
        deployment.wait_reported(host, "no-writes")
        assert host.try_restore(backup).rc == 107
        host.restore(backup, "--force")
    declare_minimum_if_needed(deployment, host)


def recover_survivor(deployment, host):
    """Loses all nodes except `host`, together with writes that `host` has missed."""
    show_plan, apply_plan = deployment.operator.steps("The majority is lost", 2)
    jobs.adopt_cluster(deployment.operator)
    others = deployment.list_others(host)
    deployment.compact_ledgers()
    deployment.start_lease(host, TTL_S)
    deployment.cluster.wait_converged()
    deployment.kill(host)
    saved_contents = copy.deepcopy(deployment.contents)
    write_without(deployment, host)
    deployment.take_fencing_number(others[0])
    deployment.cut_power(*others)
    deployment.contents = saved_contents

    deployment.start(host)
    deployment.wait_reported(host, "no-writes")
    deployment.wait(lambda: host.corosync_view()[1] == [host.node], "corosync to lose the nodes")
    show_plan(host)
    assert "has been recovered" in apply_plan(host)
    deployment.find_master()
    declare_minimum_if_needed(deployment, host)


def add_other_nodes(deployment, host):
    nodes, others = [host.node], deployment.list_others(host)
    deployment.operator.names["alpha"] = host
    with deployment.watch_return(*others):
        for other in others:
            erase(other, *NODE_DISKS)
            deployment.start_application(other)
            nodes = sorted([*nodes, other.node])
            jobs.add_node(deployment.operator, other, nodes)


def recover(deployment, host):
    recover_survivor(deployment, host)
    add_other_nodes(deployment, host)


def recover_and_restart(deployment, host):
    """Restarts the only copy of the data, both before and after its first write."""
    recover_survivor(deployment, host)
    for _ in range(2):
        deployment.kill(host)
        deployment.start(host)
        deployment.find_master()
        # The election can end before the replica serves. A wrong result is not retried.
        deployment.wait(lambda: deployment.read(host), "the replica to serve reads")
        deployment.write_round([host])
    add_other_nodes(deployment, host)


def recover_and_boot_lost_hosts(deployment, host):
    """The lost hosts return with their data, and reach the survivor only after their start."""
    recover_survivor(deployment, host)
    others = deployment.list_others(host)
    deployment.operator.systemctl(host, "stop", "assent-agent")
    deployment.start(*others)
    if len(others) > 1:
        wait_for_failover(deployment, host)
    deployment.start(host)
    for other in others:
        deployment.wait_reported(other, "host-removed")
        deployment.wait(lambda other=other: other.status() is None, "the groups to close")
        with suppress(OSError):
            deployment.create_impatient_client().put(other, "refused", "value")
            raise AssertionError(f"the removed node {other.node} has confirmed a write")
    deployment.wait_reported(host, "host-removed")
    deployment.wait_reported(host, "data-lost")
    deployment.cut_power(*others)
    # The agent may still have the second host's report, which can name a later write.
    deployment.operator.systemctl(host, "stop", "assent-agent")
    [accept_loss] = deployment.operator.steps("Lost writes", 1)
    accept_loss(host)
    deployment.start(host)
    add_other_nodes(deployment, host)


# ---- Disk space and clocks


def fill_ledger_disks(deployment, host):
    """Leaves only the disk reserve, in which deletes, renewals and expiries must still work."""
    unwanted_key = deployment.add_key(host)
    renew = deployment.start_lease(host, TTL_S)
    first_expiry = time.monotonic() + TTL_S
    for filled in deployment.hosts:
        small_disk.fill(filled, leave=DISK_BYTES * 35 // 1000)

    def renew_until_full():
        if renew:
            renew()
        return not host.status()["can_write"] and time.monotonic() > first_expiry + 1

    deployment.wait(renew_until_full, "writes to be refused for longer than the TTL")
    deployment.read(host)
    deployment.wait_reported(host, "disk-full")
    deployment.delete(host, unwanted_key)
    try:
        deployment.create_impatient_client().put(host, "refused", "value")
    except OSError as error:
        assert "disk" in str(error), f"the error does not name the disk: {error}"
    else:
        raise AssertionError("an ordinary write has used the disk reserve")
    deployment.wait_leases_expired(host)
    for filled in deployment.hosts:
        small_disk.empty(filled)


def shift_clock(deployment, host, offset_s):
    """Lets `host` be master with a wrong wall clock for a while, and then corrects the clock."""
    other = deployment.change_master()
    deployment.start_lease(host, TTL_S)
    for shim in deployment.shims[host]:
        shim.wall_clock(offset_s)
    deployment.change_master(host)
    deployment.take_fencing_number(host)
    deployment.write_round()
    deployment.wait_reported(other, "clocks-differ")
    deployment.start_lease(host, TTL_S)
    for shim in deployment.shims[host]:
        shim.wall_clock(0)


def set_clock_ahead(deployment, host):
    deployment.was_clock_ahead = True
    shift_clock(deployment, host, YEAR_S)


def set_clock_behind(deployment, host):
    shift_clock(deployment, host, -YEAR_S)


# ---- Power cuts


def cut_power(deployment, host):
    """Cuts the power of all hosts under load, just after the ledgers have dropped entries.

    The dropped writes then survive only if the application has really made them durable.
    """
    with deployment.run_clients(deployment.hosts, deployment.add_key, interval_s=0.02):
        deployment.compact_ledgers()
        deployment.start_lease(host, TTL_S)
        deployment.add_key(host)
        deployment.cut_power(*deployment.hosts, *deployment.arbiters)
    with deployment.watch_return(*deployment.hosts):
        deployment.start(*deployment.hosts)


def cut_power_after_failover(deployment, host):
    """Cuts the power of the master and then of all other hosts. The old master returns first."""
    others = deployment.list_others(host)
    deployment.cut_power(host)
    write_without(deployment, host)
    deployment.cut_power(*others, *deployment.arbiters)
    with deployment.watch_return(host):
        deployment.start(host)
        deployment.wait_reported(host, "no-writes")
        if deployment.arbiters.all:
            deployment.wait(
                lambda: "has the latest confirmed writes" in host.status()["reason"],
                "the arbiter to refuse the outdated node",
            )
        deployment.start(*others)


OPERATIONS = {
    operation.__name__: operation
    for operation in (
        restart,
        drain,
        miss_revocation,
        lose_application_directory,
        damage_file,
        lose_disk,
        replace_node,
        add_and_remove_group,
        roll_back_one_node,
        roll_back_all_nodes,
        restore_backup,
        restore_without_one_node,
        restore_with_interruptions,
        restore_after_losing_all_disks,
        recover,
        recover_and_restart,
        recover_and_boot_lost_hosts,
        fill_ledger_disks,
        set_clock_ahead,
        set_clock_behind,
        cut_power,
        cut_power_after_failover,
    )
}
