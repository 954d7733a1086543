"""Tests ledger compaction: the ledger stays small, and a node that needs compacted entries receives
a snapshot instead.
"""

import contextlib
import glob
import os
import shutil
import sqlite3
import time

import pytest

from assentcluster import Cluster, Load, example, wait_for

SMALL_LEDGER = """\
max_write_bytes: 65536
ledger_segment_bytes: 1048576
ledger_retain_bytes: 1048576"""
VALUE_BYTES = 60_000


def ledger_bytes(host):
    directory = f"{host.state_directory}/kv"
    return sum(
        os.path.getsize(f"{directory}/{name}")
        for name in os.listdir(directory)
        if name.startswith("segment-")
    )


def wait_compacted_past(hosts, index):
    """Waits until all `hosts` have compacted the entry `index` and 2500 more entries exist."""
    wait_for(
        lambda: min(host.indexes()["first"] for host in hosts) > index,
        120,
        f"entry {index} to be compacted",
    )
    wait_for(lambda: hosts[0].indexes()["last"] > index + 2500, 120, "2500 writes")


def has_loaded_snapshot(host):
    status = host.status()
    return (
        status and status["application"]["state"] == "healthy" and status["index"]["applied"] > 2500
    )


@pytest.mark.heavy
def test_node_behind_compacted_ledger_receives_snapshot():
    """A node misses entries that all other nodes have compacted, and later loses its disk. Both
    times it catches up from a snapshot while writes continue.
    """
    with Cluster(assent=SMALL_LEDGER) as cluster:
        master = cluster.start()
        absent = cluster.others(master.node)[0]
        remaining = cluster.others(absent.node)
        with Load(
            cluster,
            clients=6,
            rate=0,
            value_bytes=VALUE_BYTES,
            nodes=[host.node for host in remaining],
        ) as load:
            last = absent.indexes()["last"]
            absent.daemon.kill()
            wait_compacted_past(remaining, last)
            load.stop()
            written = remaining[0].indexes()["last"] * VALUE_BYTES
            for host in remaining:
                kept = ledger_bytes(host)
                print(
                    f"# node {host.node}: {kept >> 20} MiB of ledger after {written >> 20} MiB "
                    "of writes"
                )
                assert kept < written / 2 and kept < 100 << 20, (kept, written)
        with Load(cluster, rate=50, nodes=[host.node for host in remaining]) as load:
            absent.daemon.start()
            wait_for(
                lambda: has_loaded_snapshot(absent), 60, "the returning node to load a snapshot"
            )
            assert "snapshot for the application from node" in "".join(
                absent.daemon.log_tail(2000)
            ), "the node caught up without a snapshot"
            before = cluster.wait_voters()
            absent.daemon.kill()
            shutil.rmtree(f"{absent.state_directory}/kv")
            absent.daemon.start()
            after = cluster.wait_voters()
            assert after[absent.node] != before[absent.node], (before, after)
            load.wait_confirmed(time.monotonic())
        cluster.wait_converged()
        print(f"# {load.check()} confirmed writes are on all nodes")


@pytest.mark.default_timeouts
@pytest.mark.heavy
def test_snapshot_transfer_resumes_after_link_failure():
    """The link fails for longer than the request timeout during a large snapshot transfer. The
    transfer must resume and not start again.
    """
    with Cluster() as cluster:
        master = cluster.start()
        master.fill_store(keys=6000, value_bytes=100000)
        cluster.wait_converged()
        lost = cluster.others(master.node)[0]
        lost.daemon.kill()
        shutil.rmtree(f"{lost.state_directory}/kv")
        lost.daemon.start()
        # The transfer starts again if the sender or the receiver is restarted.
        wait_for(lambda: snapshot_senders(lost), 60, "the snapshot transfer to start")
        for role in ("receiver", "sender"):
            # Wait for some data first. If none has arrived yet, a restarted sender can serve the
            # whole snapshot without a new transfer.
            wait_for(lambda: loaded_bytes(lost, lost), 60, "part of the snapshot to arrive")
            # After its restart, the receiver may have chosen another sender.
            senders = snapshot_senders(lost)
            transfers, restarted = (
                len(senders),
                lost if role == "receiver" else cluster[senders[-1]],
            )
            restarted.daemon.kill()
            restarted.daemon.start()
            wait_for(
                lambda: len(snapshot_senders(lost)) > transfers,
                60,
                "the snapshot transfer to start again",
            )
        loaded = wait_for(
            lambda: loaded_bytes(cluster.others(lost.node)[0], lost),
            60,
            "part of the snapshot to arrive",
        )
        transfers = len(snapshot_senders(lost))
        cluster.switch.cut(lost.node, "side")
        # This sleep is the duration of the fault.
        time.sleep(12)
        assert lost.status()["application"]["state"] == "loading"
        cluster.switch.heal()
        cluster.wait_voters()
        assert len(snapshot_senders(lost)) == transfers, snapshot_senders(lost)
        print(f"# {loaded >> 20} MiB had arrived before the link failed")


def snapshot_senders(host):
    """Returns the sender of each snapshot transfer that the host has started, oldest first."""
    return [
        int(line.split()[-1].removeprefix("node"))
        for line in host.daemon.log_tail(2000)
        if "snapshot for the application from node" in line
    ]


def loaded_bytes(observer, host):
    """
    Returns the snapshot bytes that `host` has loaded according to `observer`, or None if zero.
    """
    members = observer.show_group().json
    rows = [
        row["loading"]
        for row in members["voters"] + members["observers"]
        if row["node"] == host.node
    ]
    return next((loading["bytes"] for loading in rows if loading and loading["bytes"]), None)


@pytest.mark.heavy
def test_minimum_quota_sustains_continuous_writes():
    """The smallest ledger quota that the configuration accepts is enough for unlimited writes."""
    quota = (1 + 6 + 64) << 20
    with Cluster(assent=f"{SMALL_LEDGER}\nledger_quota_bytes: {quota}") as cluster:
        cluster.start()
        with Load(cluster, clients=6, rate=0, value_bytes=VALUE_BYTES) as load:
            wait_for(
                lambda: cluster[1].indexes()["last"] * VALUE_BYTES > 5 * quota,
                150,
                "five times the quota to be written",
            )
            load.stop()
        # On a slow disk some writes may be refused until the key-value store has flushed its data.
        print(f"# {load.counts()}")
        wait_for(lambda: cluster[1].put("after", "1").rc == 0, 20, "writes to resume")
        for host in cluster:
            wait_for(
                lambda host=host: ledger_bytes(host) <= quota,
                20,
                f"the ledger of node {host.node} to be within its quota",
            )


@pytest.mark.quick
def test_attached_application_with_lost_store_receives_snapshot():
    """An attached application restarts with an empty store after the ledger was compacted."""
    attached = SMALL_LEDGER + "\ngroups: kv\nkv {\napplication: attached\n}"
    with Cluster(assent=attached) as cluster, example.sqlite(cluster) as sqlite:
        master = cluster.start()
        sqlite.wait_healthy()

        def write(host, sql):
            result = sqlite.client(host, "write", sql)
            assert result.returncode == 0, f"{result.stdout} {result.stderr}"

        write(master, "CREATE TABLE t(k INTEGER PRIMARY KEY, v TEXT)")
        rows = 0
        while min(host.indexes()["first"] for host in cluster) < 20:
            write(master, f"INSERT INTO t VALUES({rows}, '{VALUE_BYTES * 'x'}')")
            rows += 1
        lost = cluster.others(master.node)[0]
        sqlite.by_node[lost.node].kill()
        for name in glob.glob(f"{sqlite.store[lost.node]}*"):
            os.unlink(name)
        sqlite.by_node[lost.node].start()
        sqlite.wait_healthy([lost.node])
        write(lost, "INSERT INTO t VALUES(-1, 'after it')")
        assert sqlite.check_same_stores(summarize_table) == (rows + 1, -1)
        print(f"# {rows} rows of {VALUE_BYTES} bytes are in all databases")


def summarize_table(path):
    with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as database:
        return database.execute("SELECT count(*), min(k) FROM t").fetchone()
