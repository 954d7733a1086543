"""The loads of `bench` and `two-builds`: each is a function of a system and of the client's common options."""

import threading

from systems import SERVERS


def write_load(name, *arguments):
    return name, lambda system, common: system.measure("put", *arguments, *common)


def half(system, common):
    """At half of what it reached with most requests outstanding, whatever is answered."""
    peak = system.peak or system.measure("put", "-n", 1000, *common)["per_second"]
    return system.measure("put", "-r", int(peak / 2), "-n", 1000, *common)


def follower(system, common, outstanding=64):
    other = next(node for node in SERVERS if node != system.leader())
    return system.measure("get", "--no-load", "-n", outstanding, *common, to=[other])


def failover(system, _):
    """The leader is killed while clients of all nodes write: the longest time without an answer."""
    timer = threading.Timer(2.5, system.kill_leader)
    timer.start()
    told = system.measure("put", "-r", 500, "-n", 60, "-c", 3, "--keys", 1000, "-w", 0.5, "-d", 6, to=SERVERS, cpu=False)
    timer.join()
    return told


STORE = ("--keys", 2_000_000, "--value-size", 100)  # larger than the caches
LOADS = dict([
    write_load("lone write", "-n", 1),
    write_load("writes, 16 outstanding", "-n", 16),
    write_load("writes, 256 outstanding", "-n", 256),
    write_load("writes, 1000 outstanding", "-n", 1000),
    write_load("everyday, 200 writes a second", "-r", 200, "-n", 100),
    write_load("everyday, 2,000 writes a second", "-r", 2000, "-n", 1000),
    ("half of the peak, open loop", half),
    ("lone read", lambda system, common: system.measure("get", "--no-load", "-n", 1, *common)),
    ("lone read through a follower", lambda system, common: follower(system, common, 1)),
    ("reads, 64 outstanding", lambda system, common: system.measure("get", "--no-load", "-n", 64, *common)),
    ("reads through a follower", follower),
    ("large values, 64 KiB", lambda system, common: system.measure(
        "put", "-n", 64, *common, "--value-size", 65536, "--keys", 1000)),
    ("store of 2 million keys, reads", lambda system, common: system.measure("get", "--no-load", "-n", 64, *STORE, *common)),
    ("store of 2 million keys, half writes", lambda system, common: system.measure(
        "mix", "--no-load", "-n", 64, *STORE, *common)),
    ("failover", failover),
])


def fill_store(system):
    """Before the loads whose names begin with "store"."""
    system.measure("get", "-n", 1000, "-w", 0, "-d", 0.1, *STORE)
