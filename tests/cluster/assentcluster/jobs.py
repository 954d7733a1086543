"""Procedures from doc/how-to/runbook.md that the tests and `make check-day` share.

Each function runs the commands of one section and performs the steps that are described in prose.
"""

import contextlib
import os
import secrets

from .process import Process
from .corosync_conf import OWNERSHIP_LINE
from .wait import wait_for

REMOTE = "client_port: 5408"
LINK_KEYS = "tls: /etc/assent/links.keys"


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
    [release] = operator.steps("Reuse a host", 1)
    host.run("touch", "/etc/corosync/corosync.conf")
    release(host)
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
    remove, stop = operator.steps("Remove a node", 2)
    adopt_cluster(operator)
    remove(operator.cluster[nodes[0]], words={"gamma": f"node{removed.node} --yes"})
    stop(removed)
    operator.cluster.wait_voters(nodes)


def replace_node(operator, host):
    """Reinstalls `host` and joins it again. Call adopt_cluster() while all nodes are running."""
    create_token, join = operator.steps("Replace a node", 2)
    reinstall_host(operator, host)
    operator.cluster.wait_master()
    create_token(operator.names["alpha"])
    join(host)


def sessions_by_key(hosts):
    """Returns a dictionary that maps each key to its total number of sessions on `hosts`."""
    counts = {}
    for host in hosts:
        for key in host.ctl("debug", "sessions").json["keys"]:
            counts[key["key"]] = counts.get(key["key"], 0) + key["sessions"]
    return counts


def rotate_client_key(operator, nodes, client, sessions):
    """Replaces the key web with web-2 while the host `client` keeps `sessions` sessions open."""
    make, distribute, inspect, remove_old_key = operator.steps("Rotate a client's key", 4)
    make(operator.names["alpha"])
    distribute(client)
    wait_for(
        lambda: sessions_by_key(nodes) == {"web": sessions, "web-2": 0},
        20,
        "the new key to be loaded while the old key is in use",
    )
    assert client.address in "".join(inspect(host) for host in nodes)
    for host in nodes:
        remove_old_key(host)
    wait_for(
        lambda: sessions_by_key(nodes) == {"web-2": sessions},
        20,
        "all sessions to have the new key",
    )


def rotate_link_keys(operator, nodes):
    make, first, remove_old_key = operator.steps("Rotate the nodes' key file", 3)
    for step, hosts in ((make, [operator.names["alpha"]]), (first, nodes), (remove_old_key, nodes)):
        for host in hosts:
            step(host)
        for host in nodes:
            restart(operator, host, "assentd")
            wait_for(
                lambda host=host: sum(link["up"] for link in host.status()["links"])
                == len(nodes) - 1,
                20,
                f"all links of node {host.node}",
            )
    for host in nodes:
        assert host.run("cut", "-d:", "-f1", "/etc/assent/links.keys").stdout == "nodes-2\n"


def rotate_authkey(operator):
    [rotate] = operator.steps("Rotate corosync's authkey", 1)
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
