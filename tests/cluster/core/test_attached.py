"""Tests attached applications, which run in their own processes. An application that hangs,
crashes, attaches late or rejects writes must not cause data loss.
The test application is tests/cluster/application.cc. It appends one line to a file for each decided
entry.
"""

import contextlib
import os
import re
import shutil
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest

from assentcluster import Cluster, example, wait_for
from assentcluster.attached import Applications, write_batch, write_entry
from assentcluster.corosync_conf import SMALL_LEDGER
from assentcluster.example import attached_cluster
from assentcluster.process import Process

# Exit codes of a write that was not confirmed: refused because no majority of applications is
# available (106), or outcome unknown (112).
NOT_CONFIRMED = (106, 112)


@pytest.mark.ci
@pytest.mark.default_timeouts
def test_nothing_is_confirmed_while_majority_of_applications_hangs():
    """Two of three applications hang while their daemons keep running. One of them is killed with
    pending writes and restarted. It must receive every missed write once and in order.
    """
    with attached_cluster() as cluster, Applications(cluster) as applications:
        master = cluster.start()
        assert write_entry(master, "before").rc == 0
        hung = [host.node for host in cluster.others(master.node)]
        for node in hung:
            applications[node].pause()
        with ThreadPoolExecutor(3) as clients:
            results = list(
                clients.map(
                    lambda number: write_entry(master, f"in hand {number}", timeout=2), range(3)
                )
            )
        assert all(result.rc in NOT_CONFIRMED for result in results), [
            str(result) for result in results
        ]
        for node in hung:
            applications.wait_state(node, "hung")
        for node in cluster.hosts:
            # A paused application may not have applied the write "before" yet.
            applied = [text for _, text in applications.lines(node)]
            assert applied in ([], ["before"]), f"node {node} has applied {applied}"
        refused = cluster[master.node].status()
        assert not refused["can_write"] and "application" in refused["reason"], refused["reason"]
        applications[hung[0]].kill()
        applications.wait_state(hung[0], "absent")
        applications[hung[0]].start()
        wait_for(
            lambda: write_entry(master, "after").rc == 0,
            30,
            "a majority of applications to accept writes again",
        )
        outcomes = [
            master.ctl("debug", "outcome", receipt.json["client"], receipt.json["sequence"]).json[
                "outcome"
            ]
            for receipt in results
        ]
        applications[hung[1]].resume()
        entries = [text for _, text in applications.check_same()]
        assert entries[0] == "before" and entries[-1] == "after", entries
        for number, outcome in enumerate(outcomes):
            assert entries.count(f"in hand {number}") == (
                outcome == "confirmed"
            ), f"{outcomes}, but {entries}"
        print(
            f"# pending writes: exit codes {[result.rc for result in results]}, then "
            f"{outcomes}; entries {entries}"
        )


@pytest.mark.ci
def test_write_is_cancelled_only_if_majority_rejects_it():
    """A write that a minority rejects is confirmed on all nodes. A write that a majority rejects is
    cancelled, and the client receives the reason.
    """
    with attached_cluster() as cluster, Applications(cluster) as applications:
        cluster.start()
        sizes = [os.path.getsize(host.daemon.log) for host in cluster]
        for host in cluster:
            result = write_entry(host, f"reject@{host.node} minority")
            assert result.rc == 0 and result.json["outcome"] == "confirmed", str(result)
            result = write_entry(host, f"reject@{host.node},{host.node % 3 + 1} majority")
            assert result.rc == 109 and result.json["outcome"] == "cancelled", str(result)
            assert "does not want it" in result.json["reason"], str(result)
            result = write_entry(host, f"node {host.node} goes on")
            assert result.rc == 0, str(result)
        texts = [text for _, text in applications.check_same()]
        assert [text for text in texts if text.endswith("minority")] == [
            f"reject@{n} minority" for n in (1, 2, 3)
        ]
        assert [text for text in texts if text.endswith("goes on")] == [
            f"node {n} goes on" for n in (1, 2, 3)
        ]
        is_cancelled = [text for text in texts if text.startswith("!")]
        assert len(is_cancelled) == 3 and all(
            "does not want it" in text for text in is_cancelled
        ), texts
        assert cluster[1].status()["writes"]["cancelled"] == 3, cluster[1].status()["writes"]
        # Rejections must not be logged, because any client with write permission could fill the
        # log.
        for host, size in zip(cluster, sizes):
            with open(host.daemon.log, errors="replace") as log:
                log.seek(size)
                assert "does not want it" not in log.read(), host.daemon.log


@pytest.mark.quick
@pytest.mark.default_timeouts
def test_temporary_rejections_do_not_block_later_writes():
    """While one application rejects everything, writes are still confirmed. Afterwards that
    application has all of them and counts towards the majority again.
    While two of three applications reject everything, each write is cancelled with the reason.
    Writes succeed again as soon as the rejections stop.
    """
    with attached_cluster() as cluster, Applications(cluster) as applications:
        cluster.start()
        node1, node2, node3 = (host.node for host in cluster)
        with rejecting(applications, node1):
            for number in range(10):
                result = write_entry(cluster[1 + number % 3], f"over its head {number}", timeout=20)
                assert result.rc == 0, str(result)
        applications[node3].pause()
        applications.wait_state(node3, "hung")
        result = write_entry(cluster[node2], "with its help", timeout=20)
        assert result.rc == 0, str(result)
        applications[node3].resume()
        applications.wait_state(node3, "healthy")
        with rejecting(applications, node2, node3):
            for number in range(5):
                result = write_entry(cluster[1 + number % 3], f"never {number}", timeout=20)
                assert result.rc == 109 and "does not want it" in result.json["reason"], str(result)
        result = write_entry(cluster[node1], "after", timeout=20)
        assert result.rc == 0, str(result)
        texts = [text for _, text in applications.check_same()]
        assert [text for text in texts if not text.startswith("!")] == [
            *(f"over its head {number}" for number in range(10)),
            "with its help",
            "after",
        ], texts
        assert len([text for text in texts if text.startswith("!")]) == 5, texts


@pytest.mark.default_timeouts
def test_writes_are_refused_at_ledger_quota():
    """The ledger cannot be compacted while the applications persist nothing. Writes must be refused
    with exit code 75 before the ledger exceeds its quota.
    """
    attached = f"{SMALL_LEDGER}groups: kv\nkv {{\napplication: attached\n}}"
    with Cluster(assent=attached) as cluster, Applications(cluster) as applications:
        lazy_markers = [f"{applications.store(node)}.lazy" for node in (1, 2, 3)]
        for name in lazy_markers:
            open(name, "w", encoding="ascii").close()
        cluster.start()
        accepted = 0
        while (result := write_entry(cluster[1], "x" * 500_000, timeout=20)).rc == 0:
            accepted += 1
            assert accepted < 200, "no write was refused"
        # The write was in flight when the full master handed over, and the new master had no space
        # to determine its outcome.
        if result.rc == 112:
            assert "have reached the ledger quota" in str(result), str(result)[-500:]
            result = write_entry(cluster[1], "x" * 500_000, timeout=20)
        assert result.rc == 75 and "have reached the ledger quota" in str(result), str(result)[
            -500:
        ]
        assert accepted > 80, accepted
        for name, application in zip(lazy_markers, applications.processes.values()):
            os.unlink(name)
            application.kill()
            application.start()
        wait_for(
            lambda: write_entry(cluster[1], "after").rc == 0, 30, "writes to resume automatically"
        )
        applications.check_same()
        print(f"# {accepted / 2:.0f} MB were accepted before the first refusal")


def test_rejected_writes_do_not_fill_the_ledger():
    """Rejects more than the quota, then restarts everything before another write is confirmed."""
    attached = f"{SMALL_LEDGER}groups: kv\nkv {{\napplication: attached\n}}"
    with Cluster(assent=attached) as cluster, example.sqlite(cluster) as sqlite:
        master = cluster.start()
        sqlite.wait_healthy()
        assert write_entry(master, "CREATE TABLE t AS SELECT 1", timeout=20).rc == 0
        # The ledger may be full for a moment, because it is compacted in the background.
        for _ in range(160):
            wait_for(
                lambda: write_entry(master, "x" * 500_000, timeout=20).rc == 109,
                30,
                "the write to be rejected",
            )
        for host in cluster:
            wait_for(
                lambda host=host: host.status()["index"]["first"] > 100,
                30,
                "the ledger to be compacted",
            )
        for host in cluster:
            sqlite.by_node[host.node].kill()
            host.daemon.kill()
        for host in cluster:
            host.daemon.start()
            sqlite.by_node[host.node].start()
        sqlite.wait_healthy()
        assert write_entry(cluster.wait_master(), "INSERT INTO t VALUES(2)", timeout=20).rc == 0

        def read_rows(path: str) -> list[tuple[int]]:
            with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as database:
                return database.execute("SELECT * FROM t").fetchall()

        assert sqlite.check_same_stores(read_rows) == [(1,), (2,)]


def test_late_application_catches_up_although_ledger_is_full():
    """An application starts long after its daemon. By then the node's ledger has reached its quota,
    and ends before the index of any snapshot that another node can send.
    """
    attached = f"{SMALL_LEDGER}groups: kv\nkv {{\napplication: attached\n}}"
    with Cluster(assent=attached) as cluster, Applications(cluster) as applications:
        master = cluster.start()
        lost, *_ = cluster.others(master.node)

        def write_until(is_reached, failure):
            for _ in range(300):
                if is_reached():
                    return
                assert write_entry(master, "x" * 500_000, timeout=20).rc == 0
            raise AssertionError(f"{failure} after 150 MB")

        write_until(
            lambda: min(host.indexes()["first"] for host in cluster) > 5, "no entry was compacted"
        )
        lost.daemon.kill()
        applications[lost.node].kill()
        shutil.rmtree(f"{lost.state_directory}/kv")
        os.unlink(applications.store(lost.node))
        lost.daemon.start()
        wait_for(
            lambda: lost.indexes()["first"] > 5,
            30,
            "the node's ledger to start after the compacted entries",
        )
        write_until(
            lambda: lost.indexes()["last"] + 10 < master.indexes()["last"],
            "the node's ledger is not full",
        )
        applications[lost.node].start()
        applications.wait_state(lost.node, "healthy")
        assert write_entry(lost, "after", timeout=20).rc == 0
        cluster.wait_voters()
        assert applications.lines(lost.node)[-1][1] == "after"


def test_empty_store_is_refused_without_snapshot_support():
    """An application without snapshot support cannot attach with an empty store after the ledger
    was compacted. It can attach with a copy of another node's store, as the error message advises.
    """
    attached = f"{SMALL_LEDGER}groups: kv\nkv {{\napplication: attached\n}}"
    with Cluster(assent=attached) as cluster, Applications(cluster) as applications:
        for node in cluster.hosts:
            open(f"{applications.store(node)}.plain", "w", encoding="ascii").close()
            applications[node].kill()
            applications[node].start()
        master = cluster.start()
        lost, other = cluster.others(master.node)
        while min(host.indexes()["first"] for host in cluster) < 5:
            result = write_entry(master, "x" * 400_000, timeout=20)
            assert result.rc == 0, str(result)
            # The ledger retains only two such writes, and no application here could load a
            # snapshot.
            wait_for(
                lambda: min(host.indexes()["applied"] for host in cluster) >= result.json["index"],
                30,
                "every node to apply the write",
            )
        assert lost.status()["application"]["lacks_snapshots"]
        assert "no-snapshots" in lost.ctl("check", timeout=20).out
        assert sum("not support snapshots" in line for line in lost.daemon.log_tail(2000)) == 1
        lost.daemon.kill()
        applications[lost.node].kill()
        shutil.rmtree(f"{lost.state_directory}/kv")
        os.unlink(applications.store(lost.node))
        lost.daemon.start()
        applications[lost.node].start()
        assert applications[lost.node].wait_exit(30) == 3
        assert "copy its store to this node" in applications[lost.node].log_tail()[-1]
        applications[other.node].kill()
        shutil.copy(applications.store(other.node), applications.store(lost.node))
        for host in (lost, other):
            applications[host.node].start()
            applications.wait_state(host.node, "healthy")
        assert write_entry(lost, "after", timeout=20).rc == 0
        assert applications.check_same()[-1][1] == "after"


def test_attached_cluster_is_bootstrapped_from_snapshot():
    """All ledgers and stores are lost. One host bootstraps a new cluster from a snapshot, and the
    other hosts join it.
    """
    with attached_cluster() as cluster, Applications(cluster) as applications:
        cluster.start()
        assert write_entry(cluster[1], "before").rc == 0
        applications.check_same()
        file = f"{cluster[2].directory}/backup"
        saved = cluster[2].save_snapshot(file)
        assert saved.rc == 0, str(saved)
        old = cluster[1].status()["cluster_id"]
        for host in cluster:
            host.daemon.kill()
            applications[host.node].kill()
            os.unlink(applications.store(host.node))

        def start(node):
            cluster[node].daemon.start()
            applications[node].start()

        cluster.bootstrap_from_snapshot(file, start)
        assert write_entry(cluster[3], "after").rc == 0
        assert [text for _, text in applications.check_same()] == ["before", "after"]
        assert cluster[1].status()["cluster_id"] != old


def test_recovery_keeps_store_of_last_application():
    """Only one host survives an outage. The cluster is recovered on that host before its
    application, which has the only copy of the data, is started.
    """
    with attached_cluster() as cluster, Applications(cluster) as applications:
        cluster.start()
        last = cluster[1]
        assert write_entry(last, "the last write").rc == 0
        applications.check_same()
        for host in cluster:
            applications[host.node].kill()
            host.daemon.kill()
            host.corosync.kill()
        cluster.write_conf(nodes=[1])
        last.corosync.start()
        last.daemon.start()
        wait_for(
            lambda: last.ctl("repair", "recover", "--yes").rc == 0,
            30,
            "the cluster to be recovered",
        )
        applications[1].start()
        applications.wait_state(1, "healthy")
        assert write_entry(last, "and on").rc == 0
        assert [text for _, text in applications.lines(1)] == ["the last write", "and on"]


@contextlib.contextmanager
def rejecting(applications: Applications, *nodes: int):
    """Makes the applications of `nodes` reject all writes for the duration of the block."""
    files = [applications.store(node) + ".reject" for node in nodes]
    for file in files:
        with open(file, "wb"):
            pass
    yield
    for file in files:
        os.unlink(file)


@pytest.mark.quick
def test_results_and_query_replies_reach_clients_on_all_nodes():
    """A client on any node receives the application's result for a write, and the reply of the
    master's application for a query.
    """
    with attached_cluster() as cluster, Applications(cluster, max_pending=1) as applications:
        cluster.start()
        for number, host in enumerate(cluster, 1):
            result = host.ctl("write", input=f"write {number}", as_json=False)
            assert result.rc == 0 and f"line {number}" in result.out, str(result)
        for host in cluster:
            result = host.ctl("read", input="count", as_json=False)
            assert result.rc == 0 and result.out.startswith("3"), str(result)
        assert [text for _, text in applications.check_same()] == ["write 1", "write 2", "write 3"]

        # A restarted application has lost its results, so another node must supply the result.
        receipt = host.ctl("write", input="write 4").json
        applications[host.node].kill()
        applications[host.node].start()
        applications.wait_state(host.node, "healthy")
        assert (
            host.ctl("debug", "outcome", receipt["client"], receipt["sequence"]).json["result"]
            == receipt["result"]
            == "line 4"
        )


@pytest.mark.ci
def test_each_write_is_applied_once_across_restarts():
    """Restarts the daemon and then the application of each node while writes continue."""
    with attached_cluster() as cluster, Applications(cluster) as applications:
        cluster.start()
        written = 0
        for host in cluster:
            other = cluster.others(host.node)[0]
            host.daemon.kill()
            written = write_batch(other, written)
            host.daemon.start()
            cluster.wait_master()
            applications[host.node].kill()
            written = write_batch(other, written)
            applications[host.node].start()
            applications.wait_state(host.node, "healthy")
        texts = [text for _, text in applications.check_same()]
        assert texts == [f"write {number}" for number in range(written)], texts


@pytest.mark.default_timeouts
def test_write_that_crashes_applications_is_cancelled():
    """Two of three applications crash whenever they prepare a certain write. The write must be
    cancelled, so that the applications can continue.
    """
    with attached_cluster() as cluster, Applications(cluster) as applications:
        cluster.start()
        healthy_host = cluster[3]
        assert write_entry(healthy_host, "before").rc == 0
        result = write_entry(healthy_host, "die@1,2 poison", timeout=1)
        assert result.rc in NOT_CONFIRMED, str(result)
        receipt = result.json

        def is_cancelled():
            """Restarts crashed applications, and returns whether the write has been cancelled.
            Several crashes are needed, because any pending write could have caused the first one.
            After a crash the daemon submits one write at a time.
            """
            for node in (1, 2):
                if not applications[node].alive and applications.state(node) == "absent":
                    applications[node].start()
            return (
                healthy_host.ctl(
                    "debug", "outcome", receipt["client"], receipt["sequence"], timeout=1
                ).json["outcome"]
                == "cancelled"
            )

        wait_for(is_cancelled, 30, "the write to be cancelled")
        assert write_entry(healthy_host, "after", timeout=20).rc == 0
        texts = [text for _, text in applications.check_same()]
        assert texts[0] == "before" and texts[-1] == "after" and len(texts) == 3, texts
        # The count exceeds three if the two applications did not both restart within the 10 seconds
        # for which a rejection is valid.
        assert re.match(r"!.*crashed ([3-9]|\d\d+) times", texts[1]), texts


def test_crash_loop_does_not_fill_logs():
    """An application that crashes repeatedly causes fewer than two log lines per restart."""
    starts = 60
    with attached_cluster() as cluster, Applications(cluster) as applications:
        master = cluster.start()
        looping = cluster.others(master.node)[0].node

        def count_log_lines():
            return [len(host.daemon.log_tail(10_000)) for host in cluster]

        wait_for(lambda: applications.state(looping) == "healthy", 20, "the application to attach")
        before = count_log_lines()
        for _ in range(starts):
            applications[looping].kill()
            applications[looping].start()
            wait_for(
                lambda: applications.state(looping) == "healthy",
                30,
                "the application to attach again",
                interval=0.02,
            )
        new_lines = [now - then for now, then in zip(count_log_lines(), before)]
        print(f"# {starts} starts: {new_lines} lines in the logs")
        assert max(new_lines) < 2 * starts, new_lines


def test_diverged_application_is_refused_until_its_store_is_reset():
    """The store of the master's application diverges. The digest comparison detects this, and
    writes continue. The application is refused, even after a restart of the daemon, until it
    attaches with an empty store.
    """
    with (
        attached_cluster(group_settings="digest_every: 4\n") as cluster,
        Applications(cluster) as applications,
    ):
        master = cluster.start()
        divergent, other = master.node, cluster.others(master.node)[0]
        write_batch(master, 0)
        assert write_entry(other, f"lie@{divergent} at home").rc == 0
        wait_for(
            lambda: write_entry(other, f"lie@{divergent} again", timeout=20).rc == 0
            and applications.state(divergent) == "diverged",
            30,
            "the divergence to be detected",
            interval=0.2,
        )
        assert applications[divergent].wait_exit(30) == 3
        wait_for(
            lambda: cluster.wait_master().node != divergent,
            20,
            "the node without an application to hand over mastership",
        )
        reason = cluster[divergent].status()["application"]["reason"]
        assert "but a majority reports" in reason, reason
        for node in (host.node for host in cluster.others(divergent)):
            assert applications.state(node) == "healthy", applications.state(node)
        applications[divergent].start()
        assert (
            applications[divergent].wait_exit(30) == 3
        ), "the diverged application was not refused"
        master.daemon.stop()
        master.daemon.start()
        wait_for(
            lambda: applications.state(divergent) == "diverged",
            20,
            "the divergence to be reported after the restart",
        )
        applications[divergent].start()
        assert (
            applications[divergent].wait_exit(30) == 3
        ), "the diverged application was not refused"
        os.unlink(applications.store(divergent))
        applications[divergent].start()
        applications.wait_state(divergent, "healthy")
        texts = [text for _, text in applications.check_same()]
        assert "a lie" not in texts and f"lie@{divergent} at home" in texts, texts


def test_outvoted_application_recovers_when_its_digest_matches():
    """An application has the same store as the others, but returns a different result once."""
    with attached_cluster() as cluster, Applications(cluster) as applications:
        master = cluster.start()
        other = cluster.others(master.node)[0]
        assert write_entry(master, f"misreport@{other.node} once").rc == 0
        for message in ("another result than the majority", "no longer in doubt"):
            wait_for(lambda text=message: text in "".join(other.daemon.log_tail(200)), 60, message)
        applications.wait_state(other.node, "healthy")
        assert master.status()["application"]["reason"] == ""
        applications.check_same()


@pytest.mark.ci
def test_snapshot_repairs_diverged_application():
    """The store of a follower's application diverges while writes continue. After a snapshot from
    another node is restored, the application also receives all later writes.
    """
    with (
        attached_cluster(group_settings="digest_every: 4\n") as cluster,
        Applications(cluster) as applications,
    ):
        master = cluster.start()
        divergent, healthy = cluster.others(master.node)
        file = os.path.join(cluster.directory, "kv.snapshot")
        write_batch(master, 0)
        cluster.wait_converged()
        saved = healthy.save_snapshot(file)
        assert saved.rc == 0, str(saved)
        assert write_entry(master, f"lie@{divergent.node} at home").rc == 0
        wait_for(
            lambda: write_entry(master, "more", timeout=20).rc == 0
            and applications.state(divergent.node) == "diverged",
            30,
            "the divergence to be detected",
            interval=0.2,
        )
        assert applications[divergent.node].wait_exit(30) == 3
        restore = Process(
            "restore",
            divergent.namespaces,
            [divergent.build.program("assentctl"), "-t", "60", "repair", "replica", file],
            os.path.join(divergent.directory, "log/restore.log"),
        )
        restore.start()
        # The application is refused until the daemon has received the restore request.
        wait_for(
            lambda: restart_until_snapshot_is_loaded(applications, divergent.node),
            30,
            "the application to load the snapshot",
        )
        assert restore.wait_exit(60) == 0, restore.log_tail()
        applications.wait_state(divergent.node, "healthy")
        assert write_entry(divergent, "after it").rc == 0
        texts = [text for _, text in applications.check_same()]
        assert (
            "a lie" not in texts
            and f"lie@{divergent.node} at home" in texts
            and texts[-1] == "after it"
        ), texts


def restart_until_snapshot_is_loaded(applications: Applications, node: int) -> bool:
    """Starts the application if it has exited, and returns whether it has loaded a snapshot."""
    if not applications[node].alive:
        applications[node].start()
    return any("loaded a snapshot" in line for line in applications[node].log_tail())


def test_snapshot_is_saved_and_restored_despite_crashes():
    """Saves a snapshot on one node and restores it on another, which then replays the later writes.
    Then repeats both operations with an application that crashes in the middle.
    """
    with attached_cluster() as cluster, Applications(cluster) as applications:
        master = cluster.start()
        written = write_batch(master, 0)
        source, target = cluster.others(master.node)
        file = os.path.join(cluster.directory, "kv.snapshot")
        cluster.wait_converged()
        saved = source.save_snapshot(file)
        assert saved.rc == 0, str(saved)
        header = source.ctl("backup", "--verify", file).json
        assert header["group"] == "kv" and header["bytes"] > 0, header
        written = write_batch(master, written)
        restored = target.ctl("repair", "replica", file, timeout=20)
        assert restored.rc == 0, str(restored)
        assert any("loaded a snapshot" in line for line in applications[target.node].log_tail())
        texts = [text for _, text in applications.check_same()]
        assert texts == [f"write {number}" for number in range(written)], texts

        arm_snapshot_crash(applications, source.node)
        broken = os.path.join(cluster.directory, "broken.snapshot")
        result = source.save_snapshot(broken)
        assert result.rc == 1 and "disconnected during" in result.err, str(result)
        assert all(name.endswith(".lock") for name in os.listdir(f"{source.directory}/snapshots"))
        applications[source.node].wait_exit(30)
        applications[source.node].start()

        arm_snapshot_crash(applications, target.node)
        restore = Process(
            "restore",
            target.namespaces,
            [target.build.program("assentctl"), "-t", "60", "repair", "replica", file],
            os.path.join(target.directory, "log/restore.log"),
        )
        restore.start()
        assert applications[target.node].wait_exit(20) == 9
        applications[target.node].start()
        assert restore.wait_exit(60) == 0, restore.log_tail()
        written = write_batch(master, written)
        texts = [text for _, text in applications.check_same()]
        assert texts == [f"write {number}" for number in range(written)], texts
        check_invalid_snapshots_are_refused(target, file)


def arm_snapshot_crash(applications: Applications, node: int) -> None:
    """Makes the node's application crash during its next snapshot operation."""
    with open(applications.store(node) + ".die", "wb"):
        pass


def check_invalid_snapshots_are_refused(host, file: str) -> None:
    """Checks that a corrupt snapshot, a truncated snapshot and an unrelated file are refused."""
    with open(file, "rb") as snapshot:
        original = snapshot.read()
    for suffix, content in (
        ("damaged", original[:-1] + b"?"),
        ("short", original[:-1]),
        ("else", b"something else"),
    ):
        invalid_path = f"{file}.{suffix}"
        with open(invalid_path, "wb") as out:
            out.write(content)
        assert host.ctl("backup", "--verify", invalid_path).rc == 65
        result = host.ctl("repair", "replica", invalid_path)
        assert result.rc == 65, str(result)


@pytest.mark.default_timeouts
def test_second_application_attaches_only_when_first_hangs():
    """A second application is refused while the first is healthy, and replaces it when it hangs.
    Before either attaches, the status reports the application as absent.
    """
    with attached_cluster(size=1) as cluster:
        host = cluster[1]
        cluster.start_corosync()
        host.daemon.start()
        wait_for(
            lambda: (host.status() or {})["application"]["state"] == "absent",
            20,
            "the status to report that no application is attached",
        )
        with Applications(cluster) as applications:
            cluster.wait_master()
            applications.wait_state(1, "healthy")
            assert write_entry(host, "of the first").rc == 0
            second = Process(
                "second application",
                host.namespaces,
                applications.command(host, 0),
                os.path.join(host.directory, "log/second.log"),
            )
            second.start()
            try:
                wait_for(
                    lambda: sum(
                        "next 0 an application is already attached" in line
                        for line in second.log_tail()
                    )
                    > 2,
                    30,
                    "the second application to be refused repeatedly",
                )
                assert sum("cannot attach" in line for line in host.daemon.log_tail(1000)) == 1
                assert write_entry(host, "of the first too").rc == 0
                applications[1].pause()
                wait_for(
                    lambda: any("attach: 0" in line for line in second.log_tail()),
                    30,
                    "the second application to take over",
                )
                assert write_entry(host, "of the second").rc == 0
                applications[1].resume()
                assert applications[1].wait_exit(30) == 3
            finally:
                second.kill()
        texts = [text for _, text in applications.lines(1)]
        assert texts == ["of the first", "of the first too", "of the second"], texts
