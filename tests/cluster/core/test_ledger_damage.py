"""Damaged ledgers are repaired from the peers, and do not stop the other groups (rule R25)."""

import os
import pathlib
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, TimedOut, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.matrix.disk_faults import list_used_segments

SETTINGS = "groups: kv,jobs\nmax_write_bytes: 262144\nledger_segment_bytes: 1M\n"
BLOCK_BYTES = 4096
FIRST_RECORD_OFFSET = 2 * BLOCK_BYTES
KEYS = 24


def make_value(number):
    return f"value-{number}-".ljust(1500, "x")


def wait_writable(host, group):
    wait_for(lambda: host.ctl("put", "a", "b", group=group, limit=60).rc == 0, 60, "a write")


def fill_jobs(cluster):
    cluster.start()
    wait_writable(cluster[1], "jobs")
    for number in range(KEYS):
        assert cluster[1].ctl("put", f"key{number}", make_value(number), group="jobs").rc == 0
    for host in cluster:
        wait_writable(host, "jobs")


def find_segment(host, group="jobs"):
    return pathlib.Path(host.state_directory, group, "segment-0000000001")


def destroy_block(host, number, group="jobs"):
    """Overwrites the block in which the value `number` starts."""
    path = find_segment(host, group)
    offset = path.read_bytes().index(f"value-{number}-".encode(), FIRST_RECORD_OFFSET)
    with open(path, "r+b") as file:
        file.seek(offset // BLOCK_BYTES * BLOCK_BYTES)
        file.write(b"?" * BLOCK_BYTES)


def is_complete(host):
    contents = find_segment(host).read_bytes()
    return all(make_value(number).encode() in contents for number in range(KEYS))


@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
def test_nodes_repair_each_other(is_running):
    with Cluster(assent=SETTINGS) as cluster:
        fill_jobs(cluster)
        for host in cluster:
            if not is_running:
                host.daemon.kill()
            destroy_block(host, 6 * host.node - 4)
        for host in cluster:
            if not is_running:
                host.daemon.start()
        wait_for(lambda: all(map(is_complete, cluster)), 60, "the repairs", interval=0.2)
        for host in cluster:
            wait_writable(host, "jobs")
            assert not host.ctl("status", group="jobs").json["quarantined"]


def test_group_without_intact_copy_waits_for_operator_while_others_run():
    with Cluster(assent=SETTINGS) as cluster:
        fill_jobs(cluster)
        for host in cluster:
            host.daemon.stop()
            destroy_block(host, 10)
        before = find_segment(cluster[1]).read_bytes()
        for host in cluster:
            host.daemon.start()
        wait_writable(cluster[1], "kv")
        wait_for(
            lambda: "segment-0000000001 is damaged" in cluster[1].status()["ledger_damage"],
            30,
            "the status to name the file",
        )
        result = cluster[1].ctl("status", group="jobs", timeout=1, limit=60)
        assert "is damaged" in result.out + result.err, str(result)
        assert find_segment(cluster[1]).read_bytes() == before
        assert "ledger-damaged" in cluster[1].ctl("check", timeout=20).out

        backup = str(pathlib.Path(cluster[1].state_directory).with_name("jobs.snapshot"))
        directory = str(find_segment(cluster[1]).parent)
        result = cluster[1].ctl(
            "backup", "--quarantined", "--stale", "--dir", directory, backup, group="jobs", limit=60
        )
        assert result.rc == 0, str(result)
        permissions = [find_segment(host).with_name("cut-damaged.once") for host in cluster]
        for permission in permissions:
            permission.touch()
        wait_for(lambda: not any(path.exists() for path in permissions), 60, "the groups to open")
        result = cluster[1].try_restore(backup, "--force", group="jobs")
        assert result.rc == 0, str(result)
        for number in range(KEYS):
            assert make_value(number) in cluster[2].ctl("get", f"key{number}", group="jobs").out


@contextmanager
def run_with_only_copy():
    """Yields two nodes. The second is stopped, and lacks the writes of the first one's group kv."""
    with Cluster(2, assent=SETTINGS + Arbiters.conf(1)) as cluster, Arbiters(
        cluster, 1
    ) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed(60)
        wait_for(
            lambda: all(host.ctl("check", timeout=20).rc == 0 for host in cluster), 60, "redundancy"
        )
        holder, outdated = cluster
        outdated.daemon.kill()
        for group in ("kv", "jobs"):
            wait_writable(holder, group)
        for number in range(KEYS):
            assert holder.ctl("put", f"key{number}", make_value(number)).rc == 0
        yield holder, outdated


def test_other_groups_reach_arbiter_while_quorum_group_is_damaged():
    with run_with_only_copy() as (holder, _):
        holder.daemon.kill()
        destroy_block(holder, 10, "kv")
        holder.daemon.start()
        wait_writable(holder, "jobs")
        wait_for(
            lambda: "is damaged" in holder.ctl("status", group="jobs").json["ledger_damage"],
            30,
            "the report of the damage",
        )


def test_group_keeps_running_if_peer_needs_damaged_entry():
    with run_with_only_copy() as (holder, outdated):
        # The restart removes the entries from the daemon's memory.
        holder.daemon.stop()
        holder.daemon.start()
        wait_writable(holder, "kv")
        destroy_block(holder, 10, "kv")
        outdated.daemon.start()
        wait_for(lambda: outdated.status()["master"] == holder.node, 60, "the node to follow")
        wait_for(lambda: holder.status()["ledger_damage"], 60, "the report of the damage")
        assert holder.ctl("put", "a", "b").rc == 0


def write_segments(host):
    """Fills several segments of the group kv, after the value 0."""
    for value in ["x" * 2 * BLOCK_BYTES, make_value(0), *["x" * 250_000] * 12, "latest"]:
        assert host.ctl("put", "key", "-", input=value, timeout=20).rc == 0


def wait_latest_value(host):
    wait_for(lambda: "latest" in host.ctl("get", "--level", "local", "key").out, 60, "the value")


def check_stays_closed(host):
    """Checks that the daemon leaves the ledger of kv alone for several of its attempts."""
    before = {path: path.read_bytes() for path in list_used_segments(host)}
    host.daemon.start()
    wait_writable(host, "jobs")
    with pytest.raises(TimedOut):
        wait_for(lambda: host.indexes()["last"], 10, "the group to open", interval=0.5)
    assert "will be repaired" in host.ctl("status", group="jobs").json["ledger_damage"]
    assert {path: path.read_bytes() for path in list_used_segments(host)} == before


@pytest.mark.parametrize("size", [2, 3])
def test_lost_segments_are_repaired(size):
    with Cluster(size, SETTINGS) as cluster:
        host = cluster.start()
        write_segments(host)
        for position in (1, 0, -1):
            for lose in (os.unlink, lambda path: os.truncate(path, FIRST_RECORD_OFFSET + 100)):
                cluster.wait_converged()
                host.daemon.stop()
                lose(list_used_segments(host)[position])
                host.daemon.start()
                wait_writable(host, "kv")
                wait_latest_value(host)


def test_only_copy_is_not_cut_when_its_last_segment_is_missing():
    with run_with_only_copy() as (holder, outdated):
        holder.daemon.kill()
        segment = find_segment(holder, "kv")
        moved = segment.rename(segment.with_name("moved"))
        outdated.daemon.start()
        check_stays_closed(holder)
        moved.rename(segment)
        wait_writable(holder, "kv")
        assert holder.get("key23") == make_value(23)


def test_segment_that_is_deleted_while_open_is_restored():
    with Cluster(1, SETTINGS) as cluster:
        host = cluster.start()
        find_segment(host, "kv").unlink()
        wait_for(find_segment(host, "kv").exists, 40, "the segment to return")
        assert host.put("key", "latest").rc == 0
        host.daemon.kill()
        host.daemon.start()
        wait_latest_value(host)


def test_lone_node_drops_damaged_entry_only_if_store_has_applied_it():
    with Cluster(1, SETTINGS) as cluster:
        host = cluster.start()
        write_segments(host)
        host.daemon.stop()
        destroy_block(host, 0, "kv")
        store = pathlib.Path(host.state_directory, "kv", "kv")
        moved = store.rename(store.with_name("moved"))
        check_stays_closed(host)
        host.daemon.stop()
        moved.rename(store)
        host.daemon.start()
        wait_writable(host, "kv")
        wait_latest_value(host)
        assert not host.status()["quarantined"]
