"""jobs.py DIRECTORY [SOCKET]: a list of jobs in SQLite, which is equal on all nodes."""
import sqlite3
import sys

import assent


class Jobs(assent.SqliteApplication):
    def migrate(self, db: sqlite3.Connection, version: int) -> None:
        if version == 1:
            db.execute("CREATE TABLE jobs (name TEXT UNIQUE, added REAL)")

    def apply(self, db: sqlite3.Connection, write: assent.Write) -> str:
        job = db.execute("INSERT INTO jobs VALUES (?, ?)", (write.data.decode(), write.time))
        return f"job {job.lastrowid}\n"

    def query(self, db: sqlite3.Connection, question: bytes) -> str:
        return "".join(f"{name}\n" for name, in db.execute("SELECT name FROM jobs ORDER BY name"))


Jobs().run("jobs", *sys.argv[1:])
