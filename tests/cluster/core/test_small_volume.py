"""Runs kv and assent-etcd with the default settings on two nodes with small volumes.

ASSENT_CHURN_MINUTES sets the duration of the churn (default: 1).
"""

import os
import random
import statistics
import time
from contextlib import ExitStack, contextmanager, suppress

import pytest

from assentcluster import Cluster, etcd, example, small_disk, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.shim import STATE

pytestmark = pytest.mark.default_timeouts

MIB = 1 << 20
CHURN_S = 60 * float(os.environ.get("ASSENT_CHURN_MINUTES", "1"))
# The churn writes at most this many batches of half a MiB per second.
BATCH_RATE = 8


class KvStore:
    """A failed request raises OSError or ValueError. An empty value stands for a missing key."""

    settings, directory = "", STATE + "/kv/kv"

    def __init__(self, cluster, stack):
        self.processes = [host.daemon for host in cluster]
        self._assent = example.python_binding(cluster.build)

    def _run(self, host, operations):
        try:
            with self._assent.Store(host.unix_socket) as store:
                return store.txn(operations)
        except self._assent.Error as error:
            raise ValueError(str(error)) from error

    def write(self, host, values):
        op, items = self._assent.Op, values.items()
        return self._run(host, [op.put(*item) if item[1] else op.delete(item[0]) for item in items])

    def read(self, host, key):
        [item] = self._run(host, [self._assent.Op.get(key)]).items
        return item.value.decode() if item else ""


class EtcdStore:
    """Like KvStore. It compacts the history after each write."""

    settings, directory = "\nkv {\napplication: attached\n}\n", STATE + "/etcd-db"

    def __init__(self, cluster, stack):
        self.processes = [host.daemon for host in cluster]
        for host in cluster:
            host.write_secret("assent-etcd.conf", etcd.format_config(self.directory, "").encode())
            self.processes.append(server := etcd.Server(host))
            server.start()
            stack.callback(server.kill)

    def write(self, host, values):
        client = etcd.Client(host)
        operations = [
            {"request_put": {"key": etcd.text(key), "value": etcd.text(value)}}
            if value
            else {"request_delete_range": {"key": etcd.text(key)}}
            for key, value in values.items()
        ]
        revision = client.call("kv/txn", success=operations)["header"]["revision"]
        return client.call("kv/compaction", revision=revision)

    def read(self, host, key):
        return etcd.Client(host).get(key) or ""


@contextmanager
def start_store(kind):
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(2, assent=Arbiters.conf(1) + kind.settings))
        arbiters = stack.enter_context(Arbiters(cluster, 1))
        for host in cluster:
            small_disk.mount(host, megabytes=512)
        store = kind(cluster, stack)
        arbiters.start(cluster.start())
        arbiters.wait_agreed(60)
        wait_until_writable(cluster, store)
        yield cluster, store
        assert all(process.alive for process in store.processes)


def wait_until_writable(cluster, store):
    for host in cluster:
        wait_for(
            lambda host=host: store.write(host, {"probe": "1"}) and host.status()["can_write"],
            120,
            f"a write through node {host.node}",
            interval=0.5,
        )


def etcdctl_error(host, *arguments):
    return host.run("etcdctl", *arguments, timeout=30, check=False).stderr


def measure_database(host, store):
    size = 0
    for file in os.scandir(host.namespaces.path(store.directory)):
        with suppress(FileNotFoundError):
            size += file.stat().st_size
    return size


def measure_volume(host):
    volume = os.statvfs(host.namespaces.path(STATE))
    return (volume.f_blocks - volume.f_bfree) * volume.f_frsize


def measure_memory(process):
    with open(f"/proc/{process.pid}/statm", encoding="ascii") as statm:
        return int(statm.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def assert_flat(name, samples):
    """Compares the last two quarters of the samples.

    The first half is excluded, because RocksDB's block cache of 32 MiB takes 5,000 batches to fill.
    """
    part = len(samples) // 4
    middle, last = statistics.mean(samples[-2 * part : -part]), statistics.mean(samples[-part:])
    print(f"# {name}: {middle / MIB:.0f}, then {last / MIB:.0f}, peak {max(samples) >> 20} MiB")
    # A short run ends before the ledger and the caches have reached their sizes.
    assert CHURN_S < 1800 or last <= 1.05 * middle + 4 * MIB, name


@pytest.mark.parametrize("kind", [KvStore, EtcdStore])
@pytest.mark.time_limit(CHURN_S + 400)
@pytest.mark.heavy
def test_churn_with_kills_keeps_disk_and_memory_use_flat(kind):
    """Rewrites 10 MiB continually. Each batch also has a value that stays for 2,000 batches.

    Kills hit both nodes in the first tenth, and then spare node 1, so that a leak can show.
    """
    rng, expected, samples = random.Random(1), {}, {"database": [], "volume": [], "memory": []}
    with start_store(kind) as (cluster, store):
        start, batches, kills = time.monotonic(), 0, 0
        while (elapsed := time.monotonic() - start) < CHURN_S:
            batches += 1
            values = {f"hot/{n}": f"{batches:8}" * 4096 for n in rng.sample(range(320), 16)}
            values[f"kept/{batches % 2000}"] = f"{batches:8}" * rng.choice((50, 200))

            def write():
                try:
                    return store.write(cluster[1], values)
                except ValueError as error:
                    assert "space" not in str(error), error
                    raise

            wait_for(write, 120, "a write", interval=0.2)
            expected.update(values)
            size = max(measure_database(host, store) for host in cluster)
            assert size <= 3 * sum(map(len, expected.values())) + 64 * MIB, size
            samples["database"].append(size)
            samples["volume"].append(max(map(measure_volume, cluster)))
            samples["memory"].append(sum(map(measure_memory, store.processes[::2])))
            if batches % 150 == 0:
                wait_until_writable(cluster, store)
                is_early = elapsed < CHURN_S / 10
                victim = rng.choice(store.processes if is_early else store.processes[1::2])
                assert victim.alive
                victim.kill()
                victim.start()
                kills += 1
            time.sleep(max(0, start + elapsed + 1 / BATCH_RATE - time.monotonic()))
        wait_until_writable(cluster, store)
        for key, value in expected.items():
            assert store.read(cluster[rng.choice((1, 2))], key) == value, key
        print(f"# {batches // 2} MiB were written, with {kills} kills")
        for name, series in samples.items():
            assert_flat(name, series)


@pytest.mark.parametrize("kind", [KvStore, EtcdStore])
@pytest.mark.time_limit(600)
@pytest.mark.heavy
def test_full_volume_recovers_after_deletes_and_a_restart(kind):
    with start_store(kind) as (cluster, store):
        for host in cluster:
            small_disk.fill(host, leave=160 * MIB)
        value, batches, refusals = "x" * 32_000, 0, 0
        while refusals < 3:
            try:
                store.write(cluster[1], {f"{n}/{batches}": value for n in range(16)})
                batches, refusals = batches + 1, 0
            except ValueError as error:
                refusals += "space" in str(error)
        print(f"# {batches // 2} MiB fit into 160 MiB")
        assert batches // 2 > 90
        for host in cluster if kind is EtcdStore else ():
            wait_for(
                lambda host=host: "no disk space" in etcdctl_error(host, "put", "a", "b"),
                30,
                "an explanation within etcdctl's default timeout",
            )
        for process in store.processes:
            process.kill()
            process.start()
        for first in range(0, batches, 16):
            keys = {f"{n}/{first + batch}": "" for batch in range(16) for n in range(0, 16, 2)}
            wait_for(lambda: store.write(cluster[2], keys), 120, "a deletion", interval=0.5)
        for batch in range(batches // 4):
            values = {f"new/{n}/{batch}": value for n in range(16)}
            wait_for(lambda: store.write(cluster[1], values), 120, "new space", interval=0.5)
        assert all(store.read(cluster[2], f"1/{batch}") == value for batch in range(batches))


@pytest.mark.time_limit(600)
@pytest.mark.heavy
def test_one_request_deletes_the_long_keys_that_have_filled_the_volume():
    """The history of the deletions is larger than the ledger's reserve."""
    with start_store(EtcdStore) as (cluster, store):
        for host in cluster:
            small_disk.fill(host, leave=90 * MIB)
        with pytest.raises(ValueError, match="no disk space"):
            for batch in range(1000):
                store.write(cluster[1], {f"{batch}/{n:4000}": "v" for n in range(100)})
        client = etcd.Client(cluster[2])
        revision = client.call("kv/deleterange", **etcd.EVERYTHING)["header"]["revision"]
        client.call("kv/compaction", revision=revision)
        # These writes compact again, which also discards the deletions.
        wait_until_writable(cluster, store)
        for host in cluster:
            wait_for(lambda host=host: measure_database(host, store) < 24 * MIB, 120, "free space")


def test_short_absence_on_nearly_full_volumes_needs_no_snapshot():
    with start_store(KvStore) as (cluster, store):
        for host in cluster:
            small_disk.fill(host, leave=41 * MIB)
        master = cluster.wait_master()
        [absent] = cluster.others(master.node)
        wait_for(lambda: master.status()["ledger"]["disk_free_bytes"] < 42 * MIB, 30, "a check")
        absent.daemon.stop()
        for _ in range(130):
            wait_for(lambda: store.write(master, {"key": "x" * 65536}), 60, "a write", interval=0.2)
        absent.daemon.start()
        cluster.wait_converged(deadline=60)
        assert absent.indexes()["first"] == 1
