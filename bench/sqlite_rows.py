"""sqlite_rows.py GROUP DIRECTORY ROWS: the Python application of bench/storage."""

import sqlite3
import sys

import assent

ROWS = int(sys.argv[3])


class Rows(assent.SqliteApplication):
    def migrate(self, db: sqlite3.Connection, version: int) -> None:
        db.execute("CREATE TABLE t (k INTEGER PRIMARY KEY, v)")
        db.execute(
            "WITH n (k) AS (SELECT 0 UNION ALL SELECT k + 1 FROM n LIMIT ?) "
            "INSERT INTO t SELECT k, randomblob(256) FROM n",
            (ROWS,),
        )

    def apply(self, db: sqlite3.Connection, write: assent.Write) -> None:
        db.execute("REPLACE INTO t VALUES (?, ?)", (write.seed % ROWS, write.data[-256:]))

    def query(self, db: sqlite3.Connection, question: bytes) -> None:
        pass


Rows().run(sys.argv[1], sys.argv[2])
