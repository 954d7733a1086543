"""The faults of the soak test.

Each function receives the Site and a random generator, and is a context manager that yields a
description while the fault is active.
"""

import os
import signal
from contextlib import contextmanager, suppress

from .servers import APPLICATIONS

BLOCK_BYTES = 4096


def choose_some(rng, items):
    return rng.sample(items, rng.choice((1, 1, rng.randint(1, len(items)))))


def choose_processes(rng, servers):
    names = rng.choice((["assentd"], ["assentd"], ["corosync"], ["assent-agent"], APPLICATIONS))
    names = [*choose_some(rng, names), "assent-arbiterd"]
    servers = choose_some(rng, servers)
    return [server.units[name] for server in servers for name in names if name in server.units]


def signal_processes(processes, number):
    for process in processes:
        if process.alive:
            process.signal(number)
    return ", ".join(process.name for process in processes)


@contextmanager
def crash(site, rng):
    yield signal_processes(choose_processes(rng, site.list_victims()), signal.SIGKILL)


@contextmanager
def pause(site, rng):
    processes = choose_processes(rng, site.servers)
    yield signal_processes(processes, signal.SIGSTOP)
    signal_processes(processes, signal.SIGCONT)


@contextmanager
def switch_off(*servers):
    for server in servers:
        server.signal_all(signal.SIGSTOP)
    for server in servers:
        server.power_off()
    yield servers
    for server in servers:
        server.power_on()


def cut_power(site, rng):
    return switch_off(*choose_some(rng, site.list_victims()))


@contextmanager
def cut_network(site, rng):
    server, peer = rng.sample(site.servers, 2)
    traffic = rng.choice(("all", "all", "corosync", "side"))
    direction, peer = rng.choice(("both", "both", "in", "out")), rng.choice((None, peer))
    site.cluster.switch.cut(server.host.node, traffic, direction, peer and peer.host.node)
    yield f"{server} and {peer or 'all others'}, traffic {traffic}, direction {direction}"
    site.cluster.switch.heal()


@contextmanager
def lose_packets(site, rng):
    server, percent = rng.choice(site.servers), rng.choice((2, 10, 30))
    site.cluster.switch.lose_packets(server.host.node, percent)
    yield f"{percent} % on {server}"
    site.cluster.switch.heal()


@contextmanager
def fill_disks(site, rng):
    disks = [(server, rng.choice(server.disk_paths)) for server in choose_some(rng, site.servers)]
    # The files have no names, so that a command that moves a node's data cannot take them along.
    fillers = [os.open(server.path(path), os.O_TMPFILE | os.O_WRONLY) for server, path in disks]
    for filler in fillers:
        with suppress(OSError):
            os.posix_fallocate(filler, 0, 1 << 30)
    yield disks
    for filler in fillers:
        os.close(filler)


@contextmanager
def damage_file(site, rng):
    server = rng.choice(site.list_victims())
    with switch_off(server):
        paths = (path for disk in server.disk_paths for path in server.path(disk).rglob("*"))
        # Preallocated space is skipped, because damage there would have no effect.
        files = [(path, measure_data(path)) for path in sorted(paths) if path.is_file()]
        # The arbiter's keys are configuration.
        path, size = rng.choice([file for file in files if file[1] and "keys" not in file[0].parts])
        offset = rng.randrange(0, size, BLOCK_BYTES)
        with open(path, "r+b") as file:
            file.seek(offset)
            file.write(b"?" * min(BLOCK_BYTES, size - offset))
        yield f"{path.relative_to(server.path('/'))} of {server} at offset {offset}"


def measure_data(path):
    return len(path.read_bytes().rstrip(b"\0"))


def copy_disks(*servers):
    """Copies the disks of running hosts, as a hypervisor does."""
    for server in servers:
        server.signal_all(signal.SIGSTOP)
    for server in servers:
        server.shell(f"tar -cSPf /run/copy {' '.join(server.disk_paths)} || [ $? = 1 ]")
    for server in servers:
        server.signal_all(signal.SIGCONT)


def restore_disks(server):
    server.erase_disks()
    server.shell("tar -xPf /run/copy; rm /run/copy")


@contextmanager
def revert_disks(site, rng):
    server = rng.choice(site.list_victims())
    copy_disks(server)
    yield server
    # Otherwise, the host could have the only copy of some writes.
    site.wait_in_sync()
    with switch_off(server):
        restore_disks(server)


@contextmanager
def wipe_disk(site, rng):
    server = site.choose_victim(rng)
    disk = rng.choice(server.disk_paths)
    with switch_off(server):
        server.shell(f"find {disk} -mindepth 1 -delete")
        yield f"{disk} of {server}"


# No combination of these faults may lose a confirmed write.
TRANSIENT_FAULTS = (crash, pause, cut_power, cut_network, lose_packets, fill_disks)
# These faults destroy one copy of the data, so they need a cluster in which all copies are intact.
DISK_FAULTS = (damage_file, damage_file, revert_disks, wipe_disk)
