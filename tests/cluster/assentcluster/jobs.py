"""Procedures from doc/how-to/runbook.md that the tests and `./check day` share.

Each function runs the commands of one section and performs the steps that are described in prose.
"""

import contextlib
import os
import re
import secrets

from .process import Process
from .corosync_conf import OWNERSHIP_LINE
from .wait import wait_for

REMOTE = "client_port: 5408"


def install_key(operator, hosts, file, identity):
    """Writes the same new key to /etc/assent/<file> on all `hosts`. Returns the key line."""
    line = f"{identity}:{secrets.token_hex(32)}\n"
    for host in hosts:
        write_key(host, file, line)
    return line


def write_key(host, file, line):
    with open(
        os.open(
            host.namespaces.path(f"/etc/assent/{file}"),
            os.O_WRONLY | os.O_CREAT | os.O_TRUNC,
            0o600,
        ),
        "w",
    ) as keys:
        keys.write(line)


def restart(operator, host, unit):
    drain, assentd, corosync, wait = operator.steps("Restart", 4)
    wait(host)
    drain(host)
    (assentd if unit == "assentd" else corosync)(host)
    wait(host)


def adopt_cluster(operator):
    """Sets up the running nodes for the setup commands, as "Use an existing corosync cluster" in
    install.md describes. Repeated calls do nothing.
    """
    if operator.cluster.conf.get("is_managed"):
        return
    first, *others = nodes = [host for host in operator.cluster if host.daemon.alive]
    operator.run(first, "assentctl cluster create\n")
    for host in others:
        operator.run(first, "assentctl cluster token\n")
        operator.run(host, "assentctl cluster join TOKEN\n")
    for host in nodes:
        host.write_conf(OWNERSHIP_LINE + host.read_conf())
    operator.cluster.conf["is_managed"] = True


def reinstall_host(operator, host):
    """Stops a host's services, and deletes its configuration and data."""
    operator.systemctl(host, "disable", "--now", "assent-agent", "assentd", "corosync")
    host.run(
        "sh", "-c", "rm -rf /etc/corosync/* /etc/assent/* /var/lib/assent/* /var/lib/corosync/*"
    )


def add_node(operator, new, nodes):
    """Adds the host `new`. `nodes` is the nodelist after the change."""
    create_token, join = operator.steps("Add a node", 2)
    adopt_cluster(operator)
    reinstall_host(operator, new)
    create_token(operator.names["alpha"])
    join(new)
    operator.cluster.wait_voters(nodes)


def remove_node(operator, removed, nodes):
    """Removes a host from the cluster. `nodes` is the nodelist after the change."""
    remove, leave = operator.steps("Remove a node", 2)
    adopt_cluster(operator)
    remove(operator.cluster[nodes[0]], words={"gamma": f"node{removed.node} --yes"})
    leave(removed, words={"leave": "leave --yes"})
    operator.cluster.wait_voters(nodes)


def replace_node(operator, host):
    """Reinstalls `host` and joins it again. Call adopt_cluster() while all nodes are running."""
    create_token, join = operator.steps("Replace a node", 2)
    reinstall_host(operator, host)
    operator.cluster.wait_master()
    create_token(operator.names["alpha"])
    join(host)


def add_client_key(node, client, name="web"):
    """Creates a key that may write to kv, installs it on `client`, and returns its line."""
    result = node.ctl("key", "add", name, "--write", "kv", timeout=30)
    assert result.rc == 0, str(result)
    line = result.json["key"] + "\n"
    write_key(client, "client.key", line)
    return line


def sessions_by_key(node):
    """Returns a dictionary that maps each key's identity to its sessions in the whole cluster."""
    return {key["identity"]: key["sessions"] for key in node.ctl("key", "list").json["keys"]}


def rotate_client_key(operator, nodes, client, sessions):
    """Rotates the key web while the host `client` keeps `sessions` sessions open."""
    rotate, revoke = operator.steps("Rotate a client's key", 2)
    node = next(iter(nodes))
    line = re.search(r"^web/2:\w+\n", rotate(node), flags=re.M)[0]
    write_key(client, "client.key", line + client.run("cat", "/etc/assent/client.key").stdout)
    wait_for(
        lambda: sessions_by_key(node) == {"web": sessions, "web/2": 0},
        20,
        "the new key to be valid while the old key is in use",
    )
    revoke(node, words={"revoke": "revoke --yes"})
    wait_for(
        lambda: sessions_by_key(node) == {"web/2": sessions}, 20, "all sessions to have the new key"
    )


def rotate_authkey(operator):
    [rotate] = operator.steps("Rotate corosync's authkey", 1)
    adopt_cluster(operator)
    alpha = operator.names["alpha"]
    before = alpha.run("cksum", "/etc/corosync/authkey").stdout
    rotate(alpha)
    assert alpha.run("cksum", "/etc/corosync/authkey").stdout != before


def add_arbiter(operator, arbiter):
    create_token, add = operator.steps("Two nodes", 2)
    create_token(arbiter)
    return add(operator.names["alpha"], words={"third": arbiter.address})


def move_arbiter(operator, new, addresses):
    """Moves an arbiter to the host `new`. `addresses` lists all arbiters after the move."""
    create_token, _ = operator.steps("Two nodes", 2)
    _, move = operator.steps("Move or restore an arbiter", 2)
    adopt_cluster(operator)
    node = operator.names["alpha"]
    [old] = {entry["address"] for entry in node.status()["arbiters"]} - set(addresses)
    create_token(new)
    move(node, words={"sixth": new.address, "third": old})

    def has_moved():
        status = node.status()
        return not status["voter_changes"] and sorted(
            entry["address"] for entry in status["arbiters"] if entry["up_to_date"]
        ) == sorted(addresses)

    wait_for(has_moved, 30, "the new arbiter to agree with the master", interval=0.1)


def restore_arbiter(operator, arbiter):
    wipe, _ = operator.steps("Move or restore an arbiter", 2)
    adopt_cluster(operator)
    node = operator.names["alpha"]

    def agreeing_ids():
        return {entry["id"] for entry in node.status()["arbiters"] if entry["up_to_date"]}

    before = agreeing_ids()
    wipe(arbiter)
    add_arbiter(operator, arbiter)
    wait_for(
        lambda: agreeing_ids() - before and len(agreeing_ids()) == len(before),
        30,
        "the restored arbiter to agree with the master",
        interval=0.1,
    )


def start_restore(host, backup, options=(), last_step=None):
    """Starts `assentctl restore`, which kills itself after `last_step`. Returns its Process."""
    argv = [host.build.program("assentctl"), "restore", "--yes", *options, backup]
    if last_step is not None:
        argv = ["env", f"ASSENT_STOP_AFTER_STEP={last_step}", *argv]
    command = Process("the restore", host.namespaces, argv, f"{host.directory}/log/restore.log")
    command.start()
    return command


def interrupt_restore(host, backup, options, condition):
    """Kills a restore as soon as `condition` holds.

    The command is paused during each check, so that it cannot finish unnoticed.
    """
    command = start_restore(host, backup, options)

    def has_reached_point():
        assert command.alive, "".join(command.log_tail(10))
        command.pause()
        with contextlib.suppress(LookupError, TypeError):
            if condition():
                return True
        command.resume()
        return False

    try:
        wait_for(has_reached_point, 90, "the restore to reach its interruption", interval=0.1)
    finally:
        command.kill()
