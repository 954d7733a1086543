"""sql_service.py DIRECTORY: a SqliteApplication whose writes and queries are SQL scripts.

DIRECTORY.version contains its version, and version N adds the column vN. The migration to version 3
fails in release 3. While DIRECTORY.full exists, the disk seems to be full.
"""

import errno
import pathlib
import sqlite3
import sys
import time

import assent

DIRECTORY = sys.argv[1]
VERSION = pathlib.Path(DIRECTORY + ".version")


class Service(assent.SqliteApplication):
    version = int(VERSION.read_text("ascii")) if VERSION.exists() else 1

    def migrate(self, db, version):
        if version == 1:
            db.executescript("CREATE TABLE t (k UNIQUE, v); CREATE TABLE other (k);")
        else:
            db.execute(f"ALTER TABLE t ADD COLUMN v{version}")
        if version == self.version == 3:
            raise KeyError("a bug")

    def check(self, write):
        write.data.decode()

    def apply(self, db, write):
        if pathlib.Path(DIRECTORY + ".full").exists():
            raise OSError(errno.ENOSPC, "No space left on device")
        result = ""
        for statement in write.data.decode().split(";"):
            if statement == "raise":
                raise KeyError("a bug")
            if statement == "sleep":
                time.sleep(0.003)
            elif statement.startswith("try "):
                try:
                    db.execute(statement[4:])
                except sqlite3.Error:
                    pass
            else:
                result = self.query(db, statement.encode())
        return result

    def query(self, db, question):
        return " ".join(str(value) for row in db.execute(question.decode()) for value in row)


Service().run("kv", DIRECTORY)
