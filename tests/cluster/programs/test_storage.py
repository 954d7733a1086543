"""Tests the runtime of <assent/storage.h>, through the storage for SQLite."""

import asyncio
import contextlib
import pathlib
import shutil
import sqlite3
import time

import pytest

from assentcluster import example, wait_for
from assentcluster.build import PROGRAMS


class Service(example.Example):
    def __init__(self, cluster):
        super().__init__(
            cluster,
            "sql",
            lambda store: ["/usr/bin/python3", f"{PROGRAMS}/sql_service.py", store],
            env=cluster.build.python_environment(),
        )

    def get_path(self, node, suffix="/store/data.db"):
        return pathlib.Path(self.store[node] + suffix)

    def read_log(self, node):
        return pathlib.Path(self.by_node[node].log).read_text("utf-8")

    def send(self, command, sql, node=1, code=0):
        result = self.cluster[node].ctl(command, input=sql, as_json=False, timeout=30)
        assert result.rc == code, str(result)
        return result.err if code else result.out

    def read_rows(self):
        """Returns the table t, as other programs read it on all nodes."""
        return self.check_same_stores(lambda store: select_rows(f"{store}/store/data.db"))

    def install(self, version):
        for node in self.by_node:
            self.get_path(node, ".version").write_text(str(version), "ascii")
            self.restart(node)
        wait_for(
            lambda: all(
                voter.get("application_version") == version
                for host in self.cluster
                for voter in host.status()["voters"]
            ),
            30,
            f"version {version}",
        )
        self.wait_healthy()

    def list_findings(self, node=1):
        findings = self.cluster[node].ctl("check", timeout=20).json["findings"]
        return {finding["id"]: str(finding) for finding in findings}


def select_rows(path):
    with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as db:
        return db.execute("SELECT * FROM t ORDER BY k").fetchall()


@contextlib.contextmanager
def start_service():
    with example.attached_cluster() as cluster, Service(cluster) as service:
        cluster.start()
        service.wait_healthy()
        yield service


async def write_together(cluster, scripts):
    assent = example.python_binding(cluster.build)
    async with assent.Client("kv", cluster[2].unix_socket, 30_000) as client:
        writes = (client.write(script.encode()) for script in scripts)
        replies = await asyncio.gather(*writes, return_exceptions=True)
    return [type(reply).__name__ for reply in replies]


@pytest.mark.quick
def test_failed_write_is_undone_alone():
    with start_service() as service:
        service.send("write", "INSERT INTO t VALUES (0, 0)")
        for ending, reason in (
            ("raise", "KeyError"),
            ("INSERT INTO t VALUES (0, 0)", "UNIQUE"),
            ("COMMIT", "transactions itself"),
            ("RELEASE assent", "transactions itself"),
            ("INSERT OR ROLLBACK INTO t VALUES (0, 0)", "UNIQUE"),
            ("try INSERT OR ROLLBACK INTO t VALUES (0, 0);try DELETE FROM t", "OR ROLLBACK"),
            ("CREATE TEMP TABLE x (a)", "main database"),
            ("CREATE TABLE temp.x (a)", "main database"),
            ("CREATE VIEW temp.x AS SELECT 1", "main database"),
            ("CREATE VIRTUAL TABLE x USING dbstat", "differs between"),
            (f"INSERT INTO other (rowid) VALUES ({2**63 - 1})", "row ID"),
            (
                f"CREATE TABLE a (k INTEGER PRIMARY KEY AUTOINCREMENT);INSERT INTO a VALUES "
                f"({2**63 - 1});INSERT INTO a DEFAULT VALUES",
                "row ID",
            ),
            ("CREATE VIRTUAL TABLE f USING fts5(v, content=t);DELETE FROM f", "malformed"),
            ("SELECT hex(zeroblob(600000))", "the limit is"),
            ("ATTACH ':memory:' AS x", "main database"),
            ("PRAGMA foreign_keys = OFF", "not replicated"),
            ("DELETE FROM assent_position", "belongs to assent"),
            ("SELECT total_changes()", "differs between"),
        ):
            script = f"INSERT INTO t VALUES ('undone', 0);{ending}"
            assert reason in service.send("write", script, node=2, code=108), ending
        assert "readonly" in service.send("read", "DELETE FROM t", code=65)
        command = f"printf '\\377' | {service.cluster.build.program('assentctl')} write"
        assert service.cluster[1].run("sh", "-c", command, check=False).returncode == 109

        scripts = [f"sleep;INSERT OR ROLLBACK INTO t VALUES ({n // 2 + 1}, {n})" for n in range(40)]
        assert asyncio.run(write_together(service.cluster, scripts)) == ["Reply", "Refused"] * 20
        assert service.read_rows() == [(0, 0), *((n + 1, 2 * n) for n in range(20))]


@pytest.mark.ci
def test_savepoints_of_one_write_cannot_undo_another():
    conflict = "INSERT OR ROLLBACK INTO t VALUES (0, 0)"
    with start_service() as service:
        service.send("write", "INSERT INTO t VALUES (0, 0)")
        for key in range(1, 20, 2):
            scripts = {
                "sleep;sleep;sleep;sleep;sleep": "Reply",
                "SAVEPOINT a": "Reply",
                f"INSERT INTO t VALUES ({key}, 0)": "Reply",
                "try ROLLBACK TO a": "Reply",
                conflict: "Refused",
                f"INSERT INTO t VALUES ({key + 1}, 0)": "Reply",
                f"try {conflict};SAVEPOINT b": "Refused",
            }
            assert asyncio.run(write_together(service.cluster, scripts)) == [*scripts.values()]
        assert service.read_rows() == [(key, 0) for key in range(21)]


def test_inconsistent_text_index_is_not_damage():
    with start_service() as service:
        service.send(
            "write",
            "INSERT INTO t VALUES (1, 'hello');CREATE VIRTUAL TABLE f USING fts5(v, content=t);"
            "INSERT INTO f (f) VALUES ('rebuild');DELETE FROM t;ANALYZE;"
            "CREATE VIRTUAL TABLE g USING fts4(v, content='');CREATE TABLE c (assent_position);"
            "SELECT * FROM c",
        )
        assert "malformed" in service.send("read", "SELECT v FROM f('hello')", code=65)
        service.restart(3)
        wait_for(
            lambda: any(h.status()["application"].get("compared_index") for h in service.cluster),
            120,
            "a comparison",
        )
        assert not any("damaged" in service.read_log(node) for node in service.by_node)


@pytest.mark.ci
def test_exceptions_of_a_cpp_storage_refuse_the_write():
    with example.attached_cluster() as cluster:
        command = [cluster.build.program("assent-test-storage"), "kv"]
        with example.Example(cluster, "counters", lambda store: [*command, store, ""]) as counters:
            cluster.start()
            counters.wait_healthy()
            for data, code, text in (("a", 0, "1"), ("!a", 108, "halfway"), ("a b", 109, "spaces")):
                result = cluster[2].ctl("write", input=data, as_json=False, timeout=30)
                assert result.rc == code and text in result.out + result.err, str(result)
            assert cluster[3].ctl("read", input="all", as_json=False).out.strip() == "a 1"


@pytest.mark.ci
def test_time_and_random_numbers_come_from_the_write():
    with start_service() as service:
        service.by_node[3].kill()
        began = time.time()
        service.send("write", "INSERT INTO t VALUES (unixepoch(), random() || hex(randomblob(9)))")
        service.send("write", "INSERT INTO t VALUES (1e12, random() || hex(randomblob(9)))")
        wait_for(lambda: time.time() > began + 2, 10, "the clock to advance")
        service.by_node[3].start()
        (seconds, first), (_, second) = service.read_rows()
        assert began - 1 < seconds < time.time() and first != second


@pytest.mark.ci
def test_local_failure_stops_one_replica_and_damage_is_repaired():
    with start_service() as service:
        service.get_path(3, ".full").touch()
        assert service.send("write", "INSERT INTO t VALUES (1, zeroblob(99999)) RETURNING k") == "1"
        assert service.by_node[3].wait_exit(30) == 1 and "No space" in service.read_log(3)
        service.get_path(3, ".full").unlink()

        service.by_node[2].stop()
        assert service.by_node[2].exit_code == 0
        with service.get_path(2).open("r+b") as file:
            file.seek(4096)
            file.write(b"?" * 20_000)
        damaged = service.get_path(2).read_bytes()
        for node in (2, 3):
            service.by_node[node].start()
        service.wait_healthy()
        assert service.read_rows() == [(1, bytes(99999))]
        (kept,) = service.get_path(2, "").glob("damaged-*/data.db")
        assert kept.read_bytes() == damaged

        variables = (f"{name}={value}" for name, value in service.by_node[1].env.items())
        second = service.cluster[1].run("env", *variables, *service.by_node[1].argv, check=False)
        assert second.returncode == 75 and "another process" in second.stderr


def test_changed_row_is_found_by_the_checksum():
    with start_service() as service:
        service.send("write", "INSERT INTO t VALUES (1, 1)")
        service.cluster.wait_converged()
        service.by_node[3].stop()
        with contextlib.closing(sqlite3.connect(service.get_path(3))) as db:
            db.executescript("UPDATE t SET v = 1.0")
        service.by_node[3].start()
        assert service.by_node[3].wait_exit(120) == 78 and "diverged" in service.read_log(3)


@pytest.mark.ci
def test_schema_migrates_when_all_nodes_are_upgraded():
    with start_service() as service:
        service.get_path(1, ".version").write_text("2", "ascii")
        service.restart(1)
        service.wait_healthy()
        service.send("write", "INSERT INTO t (k) VALUES (1)")
        assert service.read_rows() == [(1, None)]
        service.install(2)
        service.send("write", "UPDATE t SET v2 = 2")

        service.install(3)
        service.send("write", "UPDATE t SET v = 7")
        assert service.read_rows() == [(1, 7, 2)]
        wait_for(lambda: "KeyError" in str(service.list_findings()), 30, "the finding")
        service.install(4)
        service.send("write", "UPDATE t SET v3 = 3, v4 = 4")
        service.by_node[2].kill()
        shutil.rmtree(service.store[2])
        service.by_node[2].start()
        service.wait_healthy()
        service.send("write", "UPDATE t SET v = 8")
        assert service.read_rows() == [(1, 8, 2, 3, 4)]

        service.get_path(3, ".version").write_text("3", "ascii")
        service.restart(3)
        assert service.by_node[3].wait_exit(30) == 78 and "version 4" in service.read_log(3)


def test_existing_database_is_imported_and_restored():
    with example.attached_cluster() as cluster:
        service = Service(cluster)
        service.get_path(2).parent.mkdir(parents=True)
        with contextlib.closing(sqlite3.connect(service.get_path(2))) as db:
            db.executescript("CREATE TABLE t (k UNIQUE, v); INSERT INTO t VALUES ('old', 1)")
        with service:
            for host in cluster:
                host.start_monitor()
            cluster.start()
            wait_for(lambda: cluster[2].status()["application"].get("awaits_import"), 30, "data")
            imported = cluster[2].ctl("group", "import", "kv", "--yes", timeout=90)
            assert imported.rc == 0, str(imported)
            service.send("write", "INSERT INTO t VALUES ('saved', 2)")
            backup = cluster[1].back_up()
            service.send("write", "INSERT INTO t VALUES ('undone', 3)")
            restored = cluster[1].try_restore(backup)
            assert restored.rc == 0, str(restored)
            service.wait_healthy()
            service.send("write", "INSERT INTO t VALUES ('then', 4)")
            assert service.read_rows() == [("old", 1), ("saved", 2), ("then", 4)]


def test_failing_rebuild_shows_its_cause():
    with start_service() as service:
        service.send("write", "INSERT INTO t VALUES (1, zeroblob(8000000))")
        service.by_node[3].kill()
        shutil.rmtree(service.store[3])
        host = service.cluster[3]
        service.get_path(3, "").mkdir()
        host.run("mount", "-t", "tmpfs", "-o", "size=2m", "tmpfs", service.store[3])
        service.by_node[3].start()
        wait_for(lambda: "No space" in service.list_findings(3)["rebuild-failing"], 60, "the cause")
        host.run("mount", "-o", "remount,size=64m", service.store[3])
        service.wait_healthy(deadline=120)
        assert "rebuild-failing" not in service.list_findings(3)
