"""The store in SQLite: the file that a start reads, and snapshots, which have the same tables. Everything here blocks."""

import sqlite3
from contextlib import closing
from typing import NamedTuple

from assent import Cluster

from .store import Changes, KeyValue, Lease

FORMAT = 1
TABLES = f"""
    BEGIN;
    CREATE TABLE kv(key BLOB PRIMARY KEY, create_revision INT, mod_revision INT, version INT, value BLOB, lease INT);
    CREATE TABLE history(key BLOB, create_revision INT, mod_revision INT, version INT, value BLOB, lease INT);
    CREATE INDEX history_by_revision ON history(mod_revision);
    CREATE TABLE lease(id INTEGER PRIMARY KEY, ttl_s INT, renewed INT, user TEXT, node INT, uid INT);
    CREATE TABLE position(revision INT, oldest INT, applied INT, cluster_high TEXT, cluster_low TEXT);
    INSERT INTO position VALUES(1, 0, 0, '0', '0');
    PRAGMA user_version = {FORMAT};
    COMMIT;"""


class Position(NamedTuple):
    """Where in which ledger a state stands."""

    applied: int = 0
    cluster: Cluster = Cluster()


def open_store(path: str) -> sqlite3.Connection:
    """For one thread at a time, and locked against other processes."""
    db = sqlite3.connect(path, timeout=0, check_same_thread=False)
    db.executescript("PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; BEGIN EXCLUSIVE; COMMIT")
    if not db.execute("SELECT 1 FROM sqlite_master").fetchone():
        db.executescript(TABLES)
    return db


def read(db: sqlite3.Connection) -> tuple[Changes, Position]:
    found = db.execute("PRAGMA user_version").fetchone()[0]
    if found != FORMAT:
        raise sqlite3.DatabaseError(f"it has format {found}, and this version of assent-etcd reads {FORMAT}")
    revision, oldest, applied, high, low = db.execute("SELECT * FROM position").fetchone()
    whole = Changes(revision, {row[0]: KeyValue(*row) for row in db.execute("SELECT * FROM kv")},
                    {row[0]: Lease(*row[1:]) for row in db.execute("SELECT * FROM lease")},
                    [KeyValue(*row) for row in db.execute("SELECT * FROM history ORDER BY rowid")], oldest)
    return whole, Position(applied, Cluster(int(high), int(low)))


def write(db: sqlite3.Connection, changes: Changes, position: Position, replace: bool = False) -> None:
    """All or nothing, with one sync."""
    with db:
        for table in ("kv", "history", "lease") if replace else ():
            db.execute(f"DELETE FROM {table}")
        db.executemany("DELETE FROM kv WHERE key = ?", ((key,) for key in changes.keys))
        db.executemany("INSERT INTO kv VALUES(?, ?, ?, ?, ?, ?)", filter(None, changes.keys.values()))
        db.executemany("DELETE FROM lease WHERE id = ?", ((one,) for one in changes.leases))
        db.executemany("INSERT INTO lease VALUES(?, ?, ?, ?, ?, ?)", ((one, *lease) for one, lease in changes.leases.items() if lease))
        db.executemany("INSERT INTO history VALUES(?, ?, ?, ?, ?, ?)", changes.history)
        db.execute("DELETE FROM history WHERE mod_revision < ?", (changes.oldest,))
        db.execute("UPDATE position SET (revision, oldest, applied, cluster_high, cluster_low) = (?, ?, ?, ?, ?)",
                   (changes.revision, changes.oldest, position.applied, str(position.cluster.high), str(position.cluster.low)))


def save_snapshot(fd: int, whole: Changes, position: Position) -> None:
    with closing(sqlite3.connect(":memory:")) as db, open(fd, "wb", closefd=False) as file:
        db.executescript(TABLES)
        write(db, whole, position)
        file.write(db.serialize())


def read_snapshot(fd: int, length: int) -> tuple[Changes, Position]:
    with closing(sqlite3.connect(":memory:")) as db, open(fd, "rb", closefd=False) as file:
        db.deserialize(file.read(length))
        return read(db)
