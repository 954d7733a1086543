"""The loads of `bench`.

A load is a function that takes a system and the client options common to all loads, runs the
client once, and returns the client's report.
"""

import threading

from systems import SERVERS, Assent

LIGHT_WRITES = "everyday, 50 writes per second"
LONE_WRITE = "lone write"
BATCHED_WRITES = "writes, 256 outstanding"
READS = "reads, 64 outstanding"
FAILOVER = "failover"
MANY_CLIENTS = "writes, 64 clients with one write each"
FOLLOWER_LONE_WRITE = "through a follower, lone write"
FOLLOWER_WRITES = "through a follower, 256 writes outstanding"
SUSTAINED = "sustained for 60 s, 256 writes outstanding"
README_LOADS = (LIGHT_WRITES, LONE_WRITE, BATCHED_WRITES, MANY_CLIENTS, READS)
# These loads exceed assent's budget for CPG, but can need seconds to use up its allowance for
# bursts. A heavier load does that first, so that a short run measures only the lasting path.
SMALL_BATCHES = (LONE_WRITE, FOLLOWER_LONE_WRITE, MANY_CLIENTS, "writes, 16 outstanding")

# Long enough to include compactions, checkpoints and snapshots of all systems.
SUSTAINED_S = 60

MAX_OUTAGE_S = 8

# A data set that is larger than assent's caches.
STORE = ("--keys", 2_000_000, "--value-size", 100)


def client_load(*arguments):
    """Returns a load that runs the client against the leader with these arguments."""
    return lambda system, common: system.measure(*arguments, *common)


def write_at_half_peak(system, common):
    """Writes in an open loop at half of the highest rate that this system has reached."""
    peak = system.peak or system.measure("put", "-n", 1000, *common)["per_second"]
    return system.measure("put", "-r", int(peak / 2), "-n", 1000, *common)


def follower_load(*arguments):
    """Returns a load that runs the client against a node other than the leader."""

    def load(system, common):
        leader = system.wait_leader()
        follower = next(node for node in SERVERS if node != leader)
        return system.measure(*arguments, *common, to=[follower])

    return load


def write_for_a_minute(system, _):
    return system.measure("put", "-n", 256, "-w", 0, "-d", SUSTAINED_S, timeout=SUSTAINED_S + 30)


def write_during_failover(system, _):
    """Kills the leader while clients write to all nodes. The leader is not restarted."""
    timer = threading.Timer(1.5, system.kill_leader)
    timer.start()
    try:
        # The limit on outstanding requests is never reached. Otherwise requests that were forwarded
        # to the old leader would block new ones, and the result would show their timeout.
        report = system.measure(
            "put",
            "-r",
            500,
            "-n",
            18_000,
            "-c",
            3,
            "--keys",
            1000,
            "-w",
            0.5,
            "-d",
            MAX_OUTAGE_S + 2,
            to=SERVERS,
            cpu=False,
        )
    finally:
        timer.cancel()
        timer.join()
    # An outage that lasts until the end of the run has no known length.
    if report["longest_silence_us"] > MAX_OUTAGE_S * 1e6:
        raise RuntimeError(f"no write was confirmed for more than {MAX_OUTAGE_S} s")
    return report


# The order matters: the large values overwrite keys that the read loads use.
LOADS = {
    LIGHT_WRITES: client_load("put", "-r", 50, "-n", 100),
    LONE_WRITE: client_load("put", "-n", 1),
    "writes, 16 outstanding": client_load("put", "-n", 16),
    BATCHED_WRITES: client_load("put", "-n", 256),
    "writes, 1000 outstanding": client_load("put", "-n", 1000),
    MANY_CLIENTS: client_load("put", "-n", 64, "-c", 64),
    FOLLOWER_LONE_WRITE: follower_load("put", "-n", 1),
    FOLLOWER_WRITES: follower_load("put", "-n", 256),
    "everyday, 200 writes per second": client_load("put", "-r", 200, "-n", 100),
    "everyday, 2,000 writes per second": client_load("put", "-r", 2000, "-n", 1000),
    "half of the peak, open loop": write_at_half_peak,
    "lone read": client_load("get", "--no-preload", "-n", 1),
    "lone read through a follower": follower_load("get", "--no-preload", "-n", 1),
    READS: client_load("get", "--no-preload", "-n", 64),
    "reads through a follower": follower_load("get", "--no-preload", "-n", 64),
    SUSTAINED: write_for_a_minute,
    "large values, 64 KiB": client_load("put", "-n", 64, "--value-size", 65536, "--keys", 1000),
    "store of 2 million keys, reads": client_load("get", "--no-preload", "-n", 64, *STORE),
    "store of 2 million keys, half writes": client_load("mix", "--no-preload", "-n", 64, *STORE),
    FAILOVER: write_during_failover,
}


def measure_load(system, load, common):
    """Runs a load once, updates the system's peak rate, and returns the client's report."""
    if load in SMALL_BATCHES and isinstance(system, Assent) and not system.replication:
        system.measure("put", "-n", 1000, "-w", 0, "-d", 0.7, cpu=False)
    report = LOADS[load](system, common)
    if load.startswith("writes"):
        system.peak = max(system.peak, report["per_second"])
    return report


def needs_store(load):
    """Returns True if fill_store() must run before this load."""
    return load.startswith("store")


def fill_store(system, timeout=900):
    """Writes every key of the large data set once."""
    system.measure("get", "-n", 1000, "-w", 0, "-d", 0.5, *STORE, timeout=timeout)


def select_loads(patterns):
    """Returns the names of the selected loads, in the order of LOADS.

    A pattern selects the load with exactly that name or, failing that, every load whose name starts
    with the pattern. "all" selects every load. Without patterns, the store loads are left out
    because filling the stores takes longer than all other loads together. Raises ValueError if a
    pattern matches no load.
    """
    if not patterns:
        return [load for load in LOADS if not needs_store(load)]
    selected = set()
    for pattern in patterns:
        matches = [load for load in LOADS if pattern == "all" or load.startswith(pattern)]
        if not matches:
            raise ValueError(
                f'unknown load "{pattern}". Repeat --only to select several of:\n  '
                + "\n  ".join(LOADS)
            )
        selected.update([pattern] if pattern in LOADS else matches)
    return [load for load in LOADS if load in selected]
