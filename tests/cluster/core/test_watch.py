"""Tests that watches deliver each confirmed write once and in index order, even when daemons fail.
"""

import json
import time

import pytest

from assentcluster import Cluster, Load, wait_for
from assentcluster.attached import Applications, write_entry
from assentcluster.episode import ASSENT as SMALL_LEDGER
from assentcluster.example import attached_cluster, python_binding
from assentcluster.watchers import LIBRARY_WATCH, assentctl_watch, library_watch


ATTACHED_WATCH = LIBRARY_WATCH.replace("if seen.id:", "if seen.id and seen.data:").replace(
    "seen.index,", "seen.index, seen.data.decode(),"
)


@pytest.mark.ci
def test_watch_misses_no_write_when_daemon_is_killed():
    """assentctl and the library each watch the master, whose daemon is killed while clients write.
    Both must see every confirmed write once and in order. So must a later watch on another node,
    which replays the ledger.
    """
    with Cluster() as cluster:
        master = cluster.start()
        with assentctl_watch(master) as cli_watch, library_watch(master) as api_watch:
            with Load(cluster, clients=8) as load:
                wait_for(
                    lambda: cli_watch.indexes() and api_watch.indexes(),
                    30,
                    "both watches to report a write",
                )
                killed_at = master.daemon.kill()
                load.wait_confirmed(killed_at, [host.node for host in cluster.others(master.node)])
                master.daemon.start()
                cluster.wait_master()
                load.wait_confirmed(time.monotonic())
            load.check()
            confirmed = {record.index for record in load.confirmed()}
            last = max(confirmed)
            for watcher in (cli_watch, api_watch):
                wait_for(
                    lambda watcher=watcher: watcher.indexes()[-1:] >= [last],
                    30,
                    f"index {last} to be seen",
                )
                assert watcher.process.alive
            with assentctl_watch(
                cluster.others(master.node)[0], "--limit", str(len(cli_watch.indexes()))
            ) as late:
                assert late.process.wait_exit(30) == 0
            seen = late.indexes()
            assert (
                cli_watch.indexes() == seen and api_watch.indexes() == seen
            ), "the watches reported different writes"
            assert seen == sorted(set(seen)), "writes are repeated or out of order"
            assert confirmed <= set(
                seen
            ), f"confirmed writes were not reported: {sorted(confirmed - set(seen))[:5]}"
            print(f"# {len(seen)} writes seen, {len(confirmed)} of them confirmed to their clients")


def test_remote_watch_resumes_after_silent_disconnect():
    """The watchers' host is disconnected until the daemons have closed the sessions, so the
    watchers never receive a packet that reports the close.
    """
    key = "/etc/corosync/client.key"
    with Cluster(assent=f"client_port: 5408\ninitial_keys: {key}\nkv.read: key:watcher") as cluster:
        for host in cluster:
            host.write_secret("client.key", b"watcher:" + b"3c" * 32 + b"\n")
        cluster.start()
        client_host, server = cluster[3], cluster[1]
        where = [f"{cluster[node].address}:5408" for node in (1, 2)]
        with_key = LIBRARY_WATCH.replace("WHERE", f"WHERE, key_file={key!r}")
        with library_watch(client_host, with_key, where[0]) as api_watch, assentctl_watch(
            client_host, "--key-file", key, where=",".join(where)
        ) as cli_watch:
            assert server.put("before", "1").rc == 0
            wait_for(
                lambda: api_watch.indexes() and cli_watch.indexes(),
                30,
                "both watches to report the first write",
            )
            cluster.switch.cut(client_host.node)
            cluster.wait_master([1, 2])
            assert server.put("meanwhile", "2").rc == 0
            sessions = ["ss", "-Htn", "state", "established", "sport", "=", ":5408"]
            wait_for(
                lambda: not any(cluster[node].run(*sessions).stdout for node in (1, 2)),
                30,
                "the daemons to close the sessions",
            )
            cluster.switch.heal()
            last = server.put("after", "3", timeout=20)
            assert last.rc == 0, str(last)
            for watcher in (api_watch, cli_watch):
                wait_for(
                    lambda watcher=watcher: last.json["index"] in watcher.indexes(),
                    30,
                    "the last write to be seen",
                )
                assert len(watcher.indexes()) == 3, watcher.lines()


@pytest.mark.quick
def test_watch_filters_by_prefix_and_ends_at_limit_or_timeout():
    """Also checks the text format of `assentctl watch`."""
    with Cluster(size=1) as cluster:
        host = cluster.start()
        assert host.put("app/a", "1").rc == 0
        assert host.put("other", "2").rc == 0
        assert host.ctl("cas", "app/a", "1", "3").rc == 0
        assert host.ctl("cas", "app/a", "1", "loser").rc == 108
        assert host.ctl("del", "app/a").rc == 0
        result = host.ctl("watch", "--from", "1", "app/", timeout=2, limit=20, as_json=False)
        assert result.rc == 0, str(result)
        lines = [line.split("\t")[1:] for line in result.out.splitlines()]
        assert lines == [["put", "app/a", "1"], ["put", "app/a", "3"], ["del", "app/a"]], result.out
        result = host.ctl("watch", "--from", "1", "--limit", "2", timeout=20)
        assert result.rc == 0 and len(result.out.splitlines()) == 2, str(result)
        result = host.ctl("watch", group="nobody", timeout=20)
        assert result.rc == 65 and "nobody" in result.err, str(result)


def watch_rows(host, *arguments: str) -> list[list[str]]:
    """Runs a watch that ends by itself, and returns the columns of its text output."""
    result = host.ctl("watch", *arguments, timeout=30, limit=40, as_json=False)
    assert result.rc == 0, str(result)
    return [line.split("\t") for line in result.out.splitlines()]


def test_watch_reports_keys_deleted_with_their_lease():
    """A follower reports the keys of an expired and of an ended lease, both live and in a replay.
    A replay also has them after a snapshot and after a restart."""
    with Cluster() as cluster:
        master = cluster.start()
        host = cluster.others(master.node)[0]
        with assentctl_watch(host, "app/") as live:

            def deletions() -> list[tuple[str, bool]]:
                events = map(json.loads, live.lines())
                return [
                    (event["key"], event["has_expired"])
                    for event in events
                    if event["write"] == "del"
                ]

            assert master.ctl("put", "--lease", "1", "app/expired", "v", timeout=20).rc == 0
            wait_for(deletions, 30, "the expired key")
            lease = master.ctl(
                "lease", "grant", "--ttl", "600", timeout=20, as_json=False
            ).out.strip()
            for key in ("app/a", "app/b", "app/kept", "other"):
                assert master.ctl("put", "--lease", lease, key, "v", timeout=20).rc == 0
            assert master.put("app/kept", "without a lease", timeout=20).rc == 0
            assert master.ctl("lease", "end", lease, timeout=20).rc == 0
            assert master.ctl("cas", "--create", "app/kept", "loser", timeout=20).rc == 108
            assert master.put("app/last", "v", timeout=20).rc == 0
            wait_for(lambda: "app/last" in live.lines()[-1], 30, "the last write")
            assert deletions() == [("app/expired", True), ("app/a", True), ("app/b", True)]

        # Stop after the first key of the ended lease, and resume with the second key.
        rows = watch_rows(host, "--from", "1", "--positions", "--limit", "7", "app/")
        assert [row[2:] for row in rows if row[2] == "del"] == [
            ["del", "app/expired"],
            ["del", "app/a"],
        ], rows
        position = rows[-1][0]
        rest = watch_rows(host, "--from", position, "--limit", "2", "app/")
        assert [row[1:3] for row in rest] == [["del", "app/b"], ["put", "app/last"]], rest

        # A node that installs a snapshot has not applied the writes in it.
        file = f"{host.directory}/snapshot"
        assert host.save_snapshot(file).rc == 0
        assert host.ctl("repair", "replica", file, timeout=20).rc == 0
        for restart in (False, True):
            if restart:
                host.daemon.stop()
                host.daemon.start()
                cluster.wait_master()
            assert watch_rows(host, "--from", position, "--limit", "2", "app/") == rest


def test_watch_starts_at_a_scan_until_its_position_is_compacted():
    with Cluster(size=1, assent=SMALL_LEDGER) as cluster:
        host = cluster.start()
        api = python_binding(cluster.build)
        assert host.put("app/a", "1").rc == 0
        position = host.ctl("scan", "app/").json["position"]
        assert host.put("app/b", "2").rc == 0
        [row] = watch_rows(host, "--from", position, "--limit", "1", "app/")
        assert row[1:] == ["put", "app/b", "2"]
        with api.Store(host.unix_socket, timeout=30) as store:

            def is_compacted():
                store.put("padding", bytes(60_000))
                return host.indexes()["first"] > int(row[0])

            wait_for(is_compacted, 60, "the ledger to be compacted")
            with pytest.raises(api.PositionLost, match="compacted"):
                store.watch("app/", after=position).next(30)
        result = host.ctl("watch", "--from", position, timeout=30, limit=40)
        assert result.rc == 105 and "compacted" in result.err, str(result)
        assert "no such key" not in result.err


def test_watch_on_attached_group_reports_only_confirmed_writes():
    """The watch continues although the application of the watched node has been killed."""
    with attached_cluster() as cluster, Applications(cluster) as applications:
        master = cluster.start()
        host = cluster.others(master.node)[0]
        with library_watch(host, ATTACHED_WATCH) as api_watch, assentctl_watch(
            host, "--raw"
        ) as cli_watch:
            assert write_entry(master, "first").rc == 0
            assert write_entry(master, "reject@1,2,3 never").rc == 109
            applications[host.node].kill()
            applications.wait_state(host.node, "absent")
            assert write_entry(master, "last", timeout=20).rc == 0
            for watcher in (api_watch, cli_watch):
                wait_for(
                    lambda watcher=watcher: "last" in watcher.writes(),
                    30,
                    "the last write to be seen",
                )
                assert watcher.writes() == ["first", "last"], watcher.lines()
                assert watcher.process.alive
        refused = host.ctl("watch", timeout=20)
        assert refused.rc == 65 and "--raw" in refused.err, str(refused)
